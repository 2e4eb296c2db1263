package node

import (
	"cmp"
	"context"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/erasure"
	"github.com/carillon-timers/carillon/shard/group"
)

// eraseWithin is Config.EraseWithin, with the default in the place of 0.
func (c Config) eraseWithin() time.Duration { return cmp.Or(c.EraseWithin, erasure.DefaultWithin) }

func (c Config) validateErasure() error {
	return within("EraseWithin", c.eraseWithin(), erasure.MinWithin, erasure.MaxWithin, "30s to 365d")
}

func (n *Node) buildEraser() {
	n.eraser = erasure.New(n.config.eraseWithin(), erasure.Deps{
		Level:  n.clusterView().Level,
		Shards: func() []int { return slices.Sorted(maps.Keys(n.dataDir.Record().Replicas)) },
		EraseShard: func(ctx context.Context, id int) error {
			if open := n.replicas.Shard(id); open != nil {
				return open.Erase(ctx)
			}
			return group.ErrNotCaughtUp
		},
		EraseLog: func(ctx context.Context) error {
			if log := n.dataDir.Segments(); log != nil {
				return log.Erase(ctx)
			}
			return nil
		},
		File:   filepath.Join(n.dataDir.Path(), datadir.ErasedFile),
		Disk:   n.dataDir.FS(),
		Now:    n.now,
		Logger: n.log,
	})
}
