package gossip

import (
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/stringset"
)

const (
	// foreignLogEvery is how often the log mentions nodes of other clusters.
	foreignLogEvery = time.Minute
	// maxOtherNames bounds how many clusters with another name are remembered.
	maxOtherNames = 16
)

// table is the list of processes that gossip sees. memberlist fills it through the Notify methods, which it calls under
// its own lock: they only touch maps and send signals.
type table struct {
	// These are set before sharing.
	process   string // memberlist's name for this process
	node      string
	monotonic func() time.Time
	logger    *slog.Logger
	openedAt  time.Time

	ignored atomic.Int64

	mu sync.Mutex
	// What follows is guarded by mu.
	own        Meta
	alive      map[string]Peer      // by process name
	lastSaid   map[string]Meta      // by node ID: the record of its latest process, even if that is gone
	goneAt     map[string]time.Time // by disk: when its last process disappeared
	otherNames map[string]bool      // the IDs of clusters that were seen with another name than this node's
	warnedAt   time.Time            // when the log last mentioned another cluster
	watchers   []loop.Signal
}

func newTable(own Meta, deps Deps) *table {
	return &table{
		process:    own.ID + "#" + own.Boot,
		node:       own.ID,
		monotonic:  deps.Monotonic,
		logger:     deps.Logger,
		openedAt:   deps.Monotonic(),
		own:        own,
		alive:      map[string]Peer{},
		lastSaid:   map[string]Meta{},
		goneAt:     map[string]time.Time{},
		otherNames: map[string]bool{},
	}
}

// OnChange has a signal notified whenever a process appears, disappears or announces something new.
func (t *table) OnChange(signal loop.Signal) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.watchers = append(t.watchers, signal)
}

// Peers returns the process that counts for each node ID, this node's included.
func (t *table) Peers() map[string]Peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	peers := make(map[string]Peer, len(t.alive))
	for _, p := range t.alive {
		if rival, taken := peers[p.ID]; !taken || p.supersedes(rival.Meta) {
			peers[p.ID] = p
		}
	}
	return peers
}

// Find returns the process that counts for a node ID.
func (t *table) Find(node string) (Peer, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.findExcept(node, "")
}

// Twin finds another process under this node's ID. That is the previous run for about a second after a restart, and a
// mistake if it lasts.
func (t *table) Twin() (Peer, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.findExcept(t.node, t.process)
}

// findExcept is called with mu held.
func (t *table) findExcept(node, process string) (best Peer, found bool) {
	for name, p := range t.alive {
		if p.ID == node && name != process && (!found || p.supersedes(best.Meta)) {
			best, found = p, true
		}
	}
	return best, found
}

// Processes lists all that are seen, also those that another process with the same node ID supersedes.
func (t *table) Processes() []Peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := make([]Peer, 0, len(t.alive))
	for _, name := range stringset.Keys(t.alive) {
		all = append(all, t.alive[name])
	}
	return all
}

// Leaving reports whether a node's process has begun to stop. If none is seen, the last one counts.
func (t *table) Leaving(node string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p, found := t.findExcept(node, ""); found {
		return p.Leaving
	}
	return t.lastSaid[node].Leaving
}

// Absence is for how long no process has been seen on a member's disk. It is at most the age of this process.
func (t *table) Absence(member metadata.Member) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.alive {
		if p.Disk == member.Disk {
			return 0
		}
	}
	since := t.openedAt
	if gone := t.goneAt[member.Disk]; gone.After(since) {
		since = gone
	}
	return t.monotonic().Sub(since)
}

// LevelOf is the feature level that a member last announced. If this process has never seen the member, it is the level
// that the metadata has.
func (t *table) LevelOf(member metadata.Member) uint32 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if last := t.lastSaid[member.ID]; last.Disk == member.Disk {
		return last.Level
	}
	return member.Level
}

// HasOtherName reports whether a cluster and this node both have a cluster name, and not the same one.
func (t *table) HasOtherName(cluster string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.otherNames[cluster]
}

// Ignored counts the messages about nodes of other clusters.
func (t *table) Ignored() int64 { return t.ignored.Load() }

// addrs returns the gossip addresses that are seen, this node's included.
func (t *table) addrs() map[string]bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	seen := make(map[string]bool, len(t.alive))
	for _, p := range t.alive {
		seen[p.Gossip] = true
	}
	return seen
}

// changeOwn edits this process's record, and drops the processes that are foreign to the new one.
func (t *table) changeOwn(change func(*Meta)) (changed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	old := t.own
	change(&t.own)
	maps.DeleteFunc(t.alive, func(_ string, p Peer) bool { return p.foreignTo(t.own) })
	return t.own != old
}

// notifyWatchers is called with mu held. A signal never blocks.
func (t *table) notifyWatchers() {
	for _, signal := range t.watchers {
		signal.Notify()
	}
}

// delegate is the table as memberlist sees it.
type delegate struct{ *table }

// NotifyAlive keeps nodes of other clusters out.
func (d delegate) NotifyAlive(process *memberlist.Node) error {
	m, err := decodeMeta(process)
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if !m.foreignTo(d.own) {
		return nil
	}
	delete(d.alive, process.Name) // it may have been seen before it belonged to any cluster
	d.ignored.Add(1)
	namesDiffer := m.Name != "" && d.own.Name != "" && m.Name != d.own.Name
	if namesDiffer && len(d.otherNames) < maxOtherNames {
		d.otherNames[m.Cluster] = true
	}
	if now := d.monotonic(); now.Sub(d.warnedAt) > foreignLogEvery {
		d.warnedAt = now
		d.logger.Warn("node of another cluster ignored; check --join and --cluster on both",
			"node", m.ID,
			"at", process.Address(),
			"its_cluster", m.describeCluster(),
			"this_cluster", d.own.describeCluster())
	}
	return fmt.Errorf("gossip: %s belongs to cluster %s, this node to %s", m.ID, m.describeCluster(), d.own.describeCluster())
}

// NotifyJoin keeps the newest record of a process.
func (d delegate) NotifyJoin(process *memberlist.Node) {
	m, err := decodeMeta(process)
	if err != nil {
		return // NotifyAlive has refused it
	}
	m.Gossip = process.Address()
	p := Peer{Meta: m, Since: d.monotonic()}
	d.mu.Lock()
	defer d.mu.Unlock()
	if old, known := d.alive[process.Name]; known {
		p.Since = old.Since
	}
	d.alive[process.Name] = p
	if m.Boot >= d.lastSaid[m.ID].Boot {
		d.lastSaid[m.ID] = m
	}
	d.notifyWatchers()
}

func (d delegate) NotifyUpdate(process *memberlist.Node) { d.NotifyJoin(process) }

func (d delegate) NotifyLeave(process *memberlist.Node) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.goneAt[d.alive[process.Name].Disk] = d.monotonic()
	delete(d.alive, process.Name)
	d.notifyWatchers()
}

// NodeMeta returns this process's record. Open has made sure that it fits.
func (d delegate) NodeMeta(int) []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.own.encode()
}

// Nodes exchange no messages and no state through memberlist, only their records.

func (delegate) NotifyMsg([]byte)                { /* no messages of our own */ }
func (delegate) GetBroadcasts(int, int) [][]byte { return nil }
func (delegate) LocalState(bool) []byte          { return nil }
func (delegate) MergeRemoteState([]byte, bool)   { /* no state of our own */ }
