package group

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/jepsen-lite/poll"
	"github.com/carillon-timers/carillon/shard/group/grouptest"
)

// words is a state that is as simple as can be: the commands that were applied.
type words struct {
	g *Group[string, int]

	mu sync.Mutex
	// said are the commands, lost those that never came into the log. Guarded by mu.
	said, lost []string
	// broken refuses all entries. Guarded by mu.
	broken error
}

// sentence is an entry of its log.
type sentence struct {
	Proposer, Sequence, Epoch uint64
	First                     bool
	Words                     []string
}

func (w *words) Measure(cmds []string, sizes []int) (adds int, only bool, err error) {
	for i, c := range cmds {
		sizes[i] = len(c)
	}
	return len(cmds), true, nil
}

func (w *words) CheckCapacity(int) error { return nil }

func (w *words) Form(e *Entry[string, int]) (data, extensions []byte) {
	data, _ = json.Marshal(sentence{e.Proposer, e.Sequence, e.Epoch, e.First, e.Commands})
	return data, nil
}

func (w *words) Lost(cmds []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lost = append(w.lost, cmds...)
}

func (w *words) Apply(entry *raft.Log) error {
	var s sentence
	if err := json.Unmarshal(entry.Data, &s); err != nil {
		return err
	}
	w.mu.Lock()
	results := make([]int, len(s.Words))
	for i := range results {
		results[i] = len(w.said) + i
	}
	w.said = append(w.said, s.Words...)
	err := w.broken
	w.mu.Unlock()
	if err == nil {
		w.g.Applied(entry, Outcome[int]{Proposer: s.Proposer, Sequence: s.Sequence, Epoch: s.Epoch, First: s.First, Results: results})
	}
	return err
}

func (w *words) text() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return strings.Join(w.said, " ")
}

// text is a snapshot of it.
type text struct{ *strings.Reader }

func (text) Release() {}

func (w *words) Snapshot() (Snapshot, error) { return text{strings.NewReader(w.text())}, nil }

func (w *words) Restore(from io.Reader) (index uint64, err error) {
	all, err := io.ReadAll(from)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.said = strings.Fields(string(all))
	return 0, err
}

func (*words) Lead(uint64)                                {}
func (*words) Follow()                                    {}
func (*words) Behind() bool                               { return false }
func (*words) Pause(uint64, string) func(context.Context) { return nil }
func (*words) Resume()                                    {}

// cluster is the replicas of one group in one process, over Raft's in-memory transport and stores that outlive a restart.
type cluster struct {
	t      *testing.T
	nodes  []*node
	config func(*Config)
	deps   func(*Deps)
	// machine makes what a replica replicates, around its words.
	machine func(*node) Machine[string, int]
}

type node struct {
	c         *cluster
	id        string
	transport *raft.InmemTransport
	log       *raft.InmemStore
	snapshots *raft.InmemSnapshotStore
	words     *words
	library   *library // nil unless withLibraries
	group     *Group[string, int]
	cancel    context.CancelFunc
	wg        sync.WaitGroup
	err       error // of Run, once wg is waited for
}

// inBubble runs a story with a cluster of n replicas, and stops it. It fails if a goroutine is left.
func inBubble(t *testing.T, n int, story func(*testing.T, *cluster), change ...func(*cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, config: func(*Config) {}, deps: func(*Deps) {}}
		c.machine = func(n *node) Machine[string, int] { return n.words }
		for _, f := range change {
			f(c)
		}
		var servers []raft.Server
		for i := range n {
			node := &node{c: c, id: fmt.Sprintf("n%d", i+1), log: raft.NewInmemStore(), snapshots: raft.NewInmemSnapshotStore()}
			c.nodes = append(c.nodes, node)
			servers = append(servers, raft.Server{ID: raft.ServerID(node.id), Address: raft.ServerAddress(node.id)})
			node.open()
		}
		for _, node := range c.nodes {
			if err := node.group.Bootstrap(servers); err != nil {
				t.Fatal(err)
			}
			node.run()
		}
		story(t, c)
		for _, node := range c.nodes {
			node.cancel()
			node.wg.Wait()
		}
	})
}

func (n *node) open() {
	_, n.transport = raft.NewInmemTransportWithTimeout(raft.ServerAddress(n.id), 200*time.Millisecond)
	config := DefaultConfig()
	config.ID, config.Name, config.Node = 7, "group 7", n.id
	n.c.config(&config)
	deps := Deps{
		Transport: grouptest.Transport{InmemTransport: n.transport},
		Stores:    &Stores{Log: n.log, Stable: n.log, Snapshots: n.snapshots},
		Logger:    slog.New(slog.DiscardHandler),
	}
	n.c.deps(&deps)
	n.words = &words{}
	var err error
	if n.group, err = Open(config, deps, n.c.machine(n)); err != nil {
		n.c.t.Fatal(err)
	}
	n.words.g = n.group
	n.c.heal()
}

func (n *node) run() {
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel = cancel
	n.wg.Go(func() { n.err = n.group.Run(ctx) })
}

func (n *node) restart() {
	n.open()
	n.run()
}

func (c *cluster) transports() (all []*raft.InmemTransport) {
	for _, n := range c.nodes {
		all = append(all, n.transport)
	}
	return all
}

func (c *cluster) heal() { grouptest.Heal(c.transports()) }

func (c *cluster) cut(n *node) { grouptest.Cut(n.transport, c.transports()) }

// leader waits until a replica may act as the leader, other than those given.
func (c *cluster) leader(not ...*node) *node {
	c.t.Helper()
	var leader *node
	poll.Every(10*time.Millisecond).For(20*time.Second).Until(c.t, "a replica leads", func() bool {
		for _, n := range c.nodes {
			if !slices.Contains(not, n) && n.group.Holds() {
				leader = n
				return true
			}
		}
		return false
	})
	return leader
}

// propose has a leader apply a command.
func (c *cluster) propose(word string) {
	c.t.Helper()
	for i := range 1000 {
		_, err := c.nodes[i%len(c.nodes)].group.Propose(context.Background(), []string{word})
		if err == nil {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	c.t.Errorf("%q was not applied", word)
}

// inStep waits until all replicas have the same state.
func (c *cluster) inStep() {
	c.t.Helper()
	differs := func(n *node) bool { return n.words.text() != c.nodes[0].words.text() }
	agree := func() bool { return !slices.ContainsFunc(c.nodes, differs) }
	if poll.Every(10 * time.Millisecond).For(30 * time.Second).Holds(agree) {
		return
	}
	for _, n := range c.nodes {
		c.t.Errorf("%s: %s", n.id, n.words.text())
	}
}

// A replica stops at an entry that it cannot apply, and takes no snapshot any more.
func TestStopsAtWhatCannotBeApplied(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		n := c.leader()
		cause := errors.New("of a newer version")
		n.words.mu.Lock()
		n.words.broken = cause
		n.words.mu.Unlock()
		if _, err := n.group.Propose(t.Context(), []string{"a"}); !errors.Is(err, ErrUnknown) {
			t.Errorf("propose: %v", err)
		}
		n.wg.Wait()
		var apply *ApplyError
		if !errors.As(n.err, &apply) || !errors.Is(n.err, cause) || n.group.Status().Stopped == nil {
			t.Errorf("Run returned %v", n.err)
		}
		if _, err := (&fsm{r: n.group.replica}).Snapshot(); err == nil {
			t.Error("it snapshots")
		}
	})
}
