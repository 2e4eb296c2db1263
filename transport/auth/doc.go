// Package auth says what a caller may do. It has the grants of tokens (auth.go, parts.go), verifies the JWTs of an
// identity provider (jwt.go, keyset.go, refresh.go), maps their claims to roles (claims.go, rules.go), and signs
// delivery tokens (signer.go).
//
// # Invariants
//
//   - No error contains a secret.
//   - A JWT with an unknown key is refused only by a key set that was fetched after the JWT arrived.
//   - A role that one rule gives never counts in the namespaces of another rule.
//
// The package takes the time as an argument and starts no goroutines.
package auth
