package node

import (
	"context"
	"io"

	"github.com/carillon-timers/carillon/node/internal/inspect"
)

// Look selects what Inspect prints of a file.
type Look struct {
	// Shard selects one shard of a log segment; -1 is all.
	Shard int
	// ID selects the records that name this timer; empty is all.
	ID string
}

// Inspect prints a log segment (log/*.seg), a raft-boltdb log (directory/raft.db) or a snapshot
// (snapshots/*/state.bin) as a line of JSON for each record or message. It only reads, so the node may be running.
func Inspect(w io.Writer, path string, look Look) error {
	return InspectContext(context.Background(), w, path, look)
}

// InspectContext is Inspect that stops when the context ends. A snapshot may have many millions of timers on disk. Their
// files are linked into a temporary directory meanwhile, or copied there if that is on another file system.
func InspectContext(ctx context.Context, w io.Writer, path string, look Look) error {
	return inspect.File(ctx, w, path, inspect.Filter{Shard: look.Shard, TimerID: look.ID})
}
