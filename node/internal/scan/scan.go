package scan

import (
	"context"

	"github.com/carillon-timers/carillon/node/internal/router"
	"github.com/carillon-timers/carillon/raftfsm"
)

// Shards reads the shards at their leaders. *router.Router implements it.
type Shards interface {
	Shards() int
	ListShard(ctx context.Context, shard int, query raftfsm.ListQuery) (raftfsm.ListPage, error)
}

// Scanner runs scans.
type Scanner struct {
	shards Shards // set before sharing
}

// New returns a Scanner.
func New(shards Shards) *Scanner {
	return &Scanner{shards: shards}
}

// Cursor is how far a scan has come. The zero value is the beginning.
type Cursor struct {
	shard int
	after string
}

// Piece is one page of one shard. It may have no timers: each shard is visited at least once.
type Piece struct {
	Shard  int
	Timers []raftfsm.Status
	// More is true if the shard has timers behind this piece.
	More bool
}

// Verdict is where a scan goes after a piece.
type Verdict int

const (
	// Next goes on behind the piece, or with the next shard.
	Next Verdict = iota
	// Again reads from the same place again, because the visitor has deleted the timers, or found them changed.
	Again
)

// Visitor acts on a piece. After an error the cursor stays where it is.
type Visitor func(ctx context.Context, piece Piece) (Verdict, error)

// Run visits all pieces that a query selects. The query's Limit is the size of a piece. The first error ends the scan.
func (s *Scanner) Run(ctx context.Context, query raftfsm.ListQuery, visit Visitor) error {
	var cursor Cursor
	for !s.Done(cursor) {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := s.Step(ctx, &cursor, query, visit); err != nil {
			return err
		}
	}
	return nil
}

// Done reports whether a cursor has passed the last shard.
func (s *Scanner) Done(cursor Cursor) bool { return cursor.shard >= s.shards.Shards() }

// Step visits the piece at a cursor, moves the cursor and rests. It is for a caller that lets several scans take turns.
// The cursor must not be Done.
func (s *Scanner) Step(ctx context.Context, cursor *Cursor, query raftfsm.ListQuery, visit Visitor) error {
	pacer := router.NewWalkPacer(ctx)
	query.After = cursor.after
	page, err := s.shards.ListShard(ctx, cursor.shard, query)
	if err != nil {
		return err
	}
	verdict, err := visit(ctx, Piece{Shard: cursor.shard, Timers: page.Timers, More: page.More})
	if err != nil {
		return err
	}
	switch {
	case verdict == Again:
	case page.More:
		cursor.after = page.Last
	default:
		*cursor = Cursor{shard: cursor.shard + 1}
	}
	pacer.Rest()
	return nil
}
