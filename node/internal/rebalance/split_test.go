package rebalance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
)

var errFull = &shard.OverloadedError{Limit: "the memory of node b"}

// shortNodes are Resources that refuse everything before an instant.
type shortNodes struct {
	shard.Resources
	until time.Time
}

func (n shortNodes) ForShard(int) shard.Resources       { return n }
func (n shortNodes) CheckCapacity(raftfsm.Growth) error { return n.CheckSplit() }

func (n shortNodes) CheckSplit() error {
	if time.Now().Before(n.until) {
		return errFull
	}
	return nil
}

func TestASplitThatDoesNotFitIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, "a", "b", "c")
		r := New(Config{}, Deps{Metadata: c.store, Resources: shortNodes{until: time.Now().Add(time.Hour)}})
		_, err := r.Split(t.Context(), &carillonv1.SplitRequest{Shards: 16})
		if !strings.Contains(fmt.Sprint(err), errFull.Limit) || c.store.State().SplitTo != 0 {
			t.Errorf("the error is %v, and the cluster splits to %d", err, c.store.State().SplitTo)
		}
	})
}

// copiedShard is a parent with some timers, and the router to its child.
type copiedShard struct {
	Shard
	fsm     *raftfsm.FSM
	behind  bool
	imports int
}

func (p *copiedShard) Epoch() uint64                        { return 1 }
func (p *copiedShard) Snapshot() (*raftfsm.Snapshot, error) { return p.fsm.SnapshotToCopy() }
func (p *copiedShard) SpillsAreBehind() bool                { return p.behind }

func (p *copiedShard) ApplyIdempotent(_ context.Context, _ int, c *raftfsm.Command) (raftfsm.Result, error) {
	if c.GetImport() != nil {
		p.imports++
	}
	return raftfsm.Result{}, nil
}

// The copy filled the memory of the child's nodes, however short that was.
func TestACopyWaitsForCapacity(t *testing.T) {
	t.Parallel()
	cut := &raftfsm.Command{Kind: &logv1.Command_Gate{Gate: &logv1.Gate{Step: raftfsm.FenceCut, Modulus: 2, Shards: 2}}}
	for name, c := range map[string]struct {
		shortFor, want time.Duration
		behind         bool
		cut            []*raftfsm.Command
		err            error
	}{
		"capacity":        {},
		"spills":          {behind: true, want: maxSpillWait},
		"a shortage":      {shortFor: 5 * time.Second, want: 5 * time.Second},
		"a long shortage": {shortFor: time.Hour, want: maxShortage, err: errShortage},
		"after the cut":   {shortFor: time.Hour, cut: []*raftfsm.Command{cut}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var schedules []*raftfsm.Command
			for _, id := range []string{"a", "b", "c", "d", "e", "f", "g", "h"} {
				m := &logv1.Schedule{Id: id, Queue: "q", DueMs: 5000}
				schedules = append(schedules, &raftfsm.Command{Kind: &logv1.Command_Schedule{Schedule: m}})
			}
			parent := &copiedShard{fsm: raftfsm.New(raftfsm.Options{}), behind: c.behind}
			entry := &logv1.Entry{Epoch: 1, Level: raftfsm.NewestLevel, Commands: slices.Concat(schedules, c.cut)}
			if _, err := parent.fsm.Apply(1, raftfsm.EncodeEntry(entry, nil)); err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			deps := Deps{Router: parent, Resources: shortNodes{until: began.Add(c.shortFor)}, Monotonic: time.Now}
			s := &split{deps: deps, parent: parent, epoch: 1, half: raftfsm.Part{Shard: 1, Modulus: 2}}
			defer s.setCopied(nil)
			err := s.copyChanges(t.Context())
			if took := time.Since(began); !errors.Is(err, c.err) || took != c.want || (parent.imports > 0) != (err == nil) {
				t.Errorf("%s: %d batches after %v with error %v, want %v and %v", name, parent.imports, took, err, c.want, c.err)
			}
		})
	}
}
