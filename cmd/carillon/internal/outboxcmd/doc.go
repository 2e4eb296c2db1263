// Package outboxcmd is carillon outbox. It prints the schema of package outbox, or runs its relay and serves the relay's
// health checks and metrics. Its subcommands show the state of an outbox, and resume it after a recovery.
package outboxcmd
