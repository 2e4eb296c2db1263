package fence

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/stringset"
)

// A file that is deleted while it is open can still be written and synced. A node whose data directory was deleted
// would therefore go on acknowledging writes that its next start does not find. Each node looks for its files by name,
// and tells the others through gossip when one is gone. A shard takes writes only while a majority of its replicas runs
// on files that exist.

// checkFilesEvery is how often the files are looked for.
const checkFilesEvery = 500 * time.Millisecond

// Run watches this node's files, and what the other nodes say about theirs, until the context ends.
func (f *Fence) Run(ctx context.Context) error {
	gossipChanged := loop.NewSignal()
	f.deps.Gossip.OnChange(gossipChanged)
	for ctx.Err() == nil {
		f.checkOwnFiles()
		f.refreshDataGone()
		loop.Wait(ctx, checkFilesEvery, gossipChanged)
	}
	return nil
}

func (f *Fence) checkOwnFiles() {
	if f.missingFile.Load() != nil {
		return
	}
	path := f.deps.DataDir.MissingFile()
	if path == "" {
		return
	}
	f.missingFile.Store(&path)
	f.deps.Logger.Error("data directory deleted or replaced under the running node; take a backup before any restart",
		"missing", path)
	f.deps.Gossip.Update(time.Millisecond, func(m *gossip.Meta) { m.DataGone = true })
}

func (f *Fence) refreshDataGone() {
	var gone []string
	for id, p := range f.deps.Gossip.Peers() {
		if p.DataGone && id != f.config.Node {
			gone = append(gone, id)
		}
	}
	if f.missingFile.Load() != nil {
		gone = append(gone, f.config.Node)
	}
	if len(gone) == 0 {
		f.dataGone.Store(nil)
		return
	}
	slices.Sort(gone)
	f.dataGone.Store(&gone)
}

// DataGone lists the running nodes whose data directory was deleted, sorted. Their replicas follow the leader, but would
// not survive a restart, so they do not count as in sync. The caller must not change the list.
func (f *Fence) DataGone() []string {
	if gone := f.dataGone.Load(); gone != nil {
		return *gone
	}
	return nil
}

// DataDirProblem says that this node's files are gone, and what to do. It is empty if they are there.
func (f *Fence) DataDirProblem() string {
	path := f.missingFile.Load()
	if path == nil {
		return ""
	}
	problem := fmt.Sprintf("its data directory was deleted or replaced while it runs (%s is gone). ", *path)
	if f.NotDurable() != nil {
		return problem + "Restart no node: carillon backup still works for shards with no far timers on disk"
	}
	return problem + "Take a backup (carillon backup still works), then restart this node with an empty data directory"
}

// NotDurable says why writes to some Raft group would not reach the disks of a majority. It is nil if all would.
func (f *Fence) NotDurable() error {
	if len(f.DataGone()) == 0 {
		return nil
	}
	state := f.deps.State()
	for _, replicas := range state.Placement {
		if err := f.notDurableOn(replicas); err != nil {
			return err
		}
	}
	return f.notDurableOn(state.Voters())
}

func (f *Fence) notDurableOn(replicas []string) error {
	gone := f.DataGone()
	intact := stringset.Minus(replicas, gone)
	if len(intact) == len(replicas) {
		return nil // if too many of them are down, Raft itself refuses
	}
	if running := stringset.Filter(intact, f.deps.RunsAsMember); len(running) > len(replicas)/2 {
		return nil
	}
	return fmt.Errorf("the data directory of %s was deleted under the running node, so writes are refused. "+
		"Restart no node: carillon backup still works for shards with no far timers on disk; "+
		"then restore it into a new cluster",
		strings.Join(gone, ", "))
}
