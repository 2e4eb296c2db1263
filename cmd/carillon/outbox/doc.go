// Package outbox is the PostgreSQL outbox: the schema with which an application writes timer operations in its own
// transaction, and the relay that carries them to a cluster. docs/guides/outbox.md is its guide, and
// docs/internals/outbox.md gives the reasons for its design.
//
// The relay is an ordinary client. It uses the Go SDK, pgx, and the parser of the HTTP API (package jsonreq).
//
// # Invariants
//
//  1. The rows of one key, which is a namespace and an ID, are numbered in the order of their commits (schema.sql).
//  2. Only the first row of a key is sent, and the next one only after the deletion of the first is committed. So a relay
//     that takes over repeats at most the last operation of each timer, with the same request ID.
//  3. A row is deleted only after Carillon has answered it for good.
//  4. No byte goes to Carillon once the lease has lapsed by the relay's own clock (lease.go).
//  5. The relay takes no lock that the application needs, and holds none between two messages to the database.
//  6. The database's clock is never compared with another clock.
//  7. A row goes only to the cluster that the lease records, and only the operator changes that record (recovery.go).
//
// # Goroutines
//
// Relay.Run starts three: one competes for the lease and runs a term while it has it (term.go), and two watch the database
// and the cluster (watch.go). A term starts one goroutine for each row in flight, whose calls the SDK combines into batches.
package outbox
