// Package outbox holds the tests of the PostgreSQL outbox that need real processes: PostgreSQL, relays and Carillon.
//
//	make outbox                    # all tests, with one round of faults
//	make outbox OUTBOXFLAGS='-for 10m'
//	make bench-outbox
//
// They start PostgreSQL themselves, and are skipped without -binary, as in "make test".
package outbox
