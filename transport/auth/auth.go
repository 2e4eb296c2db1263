// Package auth says what a caller may do: the grants of tokens, those of an identity provider's JWTs, and the signatures of deliveries.
//
// Invariants: no error has a secret in it. It reads no clock and starts no goroutine.
package auth

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// The roles. Admin has the others in it.
const (
	Admin    = "admin"
	Schedule = "schedule"
	Work     = "work"
	Read     = "read"
)

// Roles are all of them.
var Roles = []string{Admin, Schedule, Work, Read}

// All stands for every namespace, and for the cluster itself.
const All = "*"

// Error is a refusal, under a reason of the contract.
type Error struct{ Reason, Text string }

func (e *Error) Error() string { return e.Text }

// Refusals of who has no grant.
var (
	ErrMissing = &Error{carillonv1.ReasonTokenMissing, "a token is needed: $CARILLON_TOKEN, or the header Authorization: Bearer TOKEN"}
	ErrUnknown = &Error{carillonv1.ReasonTokenInvalid, "the token is not one of this cluster's"}
)

// Grant is what a token allows. It is not changed once it is shared.
type Grant struct {
	Name              string
	Roles, Namespaces []string
	Prefix            string
	Expires           time.Time // zero for never
	Revoked           bool
}

// Valid refuses one that has ended.
func (g *Grant) Valid(now time.Time) error {
	switch {
	case g.Revoked:
		return &Error{carillonv1.ReasonTokenRevoked, fmt.Sprintf("the token %q was revoked", g.Name)}
	case !g.Expires.IsZero() && !now.Before(g.Expires):
		return &Error{carillonv1.ReasonTokenExpired, fmt.Sprintf("the token %q expired at %s", g.Name, g.Expires.UTC().Format(time.RFC3339))}
	}
	return nil
}

// Has refuses a role that the grant lacks. A nil grant, that of a node which asks for no tokens, has all.
func (g *Grant) Has(role string) error {
	if g == nil || slices.Contains(g.Roles, role) || slices.Contains(g.Roles, Admin) {
		return nil
	}
	return &Error{carillonv1.ReasonRoleMissing, fmt.Sprintf("this needs the role %s; the token %q has %s", role, g.Name, strings.Join(g.Roles, ", "))}
}

// Covers refuses the timers of a namespace whose IDs begin with a text, unless all of them are the grant's. A nil grant covers all.
func (g *Grant) Covers(namespace, id string) error {
	switch {
	case g == nil:
	case !slices.Contains(g.Namespaces, namespace) && !slices.Contains(g.Namespaces, All):
		asked := fmt.Sprintf("%.63q", namespace)
		if namespace == All {
			asked = "the whole cluster"
		}
		return &Error{carillonv1.ReasonOtherTenant, fmt.Sprintf("the token %q is for the namespace %s, not for %s", g.Name, strings.Join(g.Namespaces, ", "), asked)}
	case !strings.HasPrefix(id, g.Prefix):
		return &Error{carillonv1.ReasonOtherTenant, fmt.Sprintf("the token %q is only for timers whose IDs begin with %q", g.Name, g.Prefix)}
	}
	return nil
}

// NewSecret has 130 random bits, behind a word by which scanners can find one that has leaked.
func NewSecret() string { return "carillon_" + rand.Text() }

var secrets = regexp.MustCompile(`carillon_[A-Z2-7]{26,}`)

// Redact takes the secrets out of a text in which somebody has put one by mistake.
func Redact(text string) string { return secrets.ReplaceAllString(text, "(a secret)") }

// Hash is what is kept of a secret. Nobody can guess one, so it need not be slow.
type Hash = [sha256.Size]byte

// HashOf makes it.
func HashOf(secret string) Hash { return sha256.Sum256([]byte(secret)) }

// Bearer is the secret in an Authorization header; all of it if that names no scheme.
func Bearer(header string) string {
	if scheme, secret, _ := strings.Cut(header, " "); strings.EqualFold(scheme, "Bearer") {
		return strings.TrimSpace(secret)
	}
	return header
}
