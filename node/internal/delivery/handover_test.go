package delivery

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/disk"
	"github.com/carillon-timers/carillon/shard/executor"
)

var discard = slog.New(slog.DiscardHandler)

// fakeMembers says for each peer whether it stays.
type fakeMembers map[string]bool

func (m fakeMembers) RunningPeers() []string { return stringset.Keys(m) }
func (m fakeMembers) Stays(node string) bool { return m[node] }

// testNode is one run of a node.
type testNode struct {
	*Handover
	unsent *executor.Unsent
	woken  bool
}

func startNode(peers *peerrpc.Peers, dir *datadir.Dir, members fakeMembers) *testNode {
	n := &testNode{}
	n.unsent = executor.NewUnsent(executor.UnsentOptions{
		Ready:   func(executor.Source, executor.Queue) {},
		Now:     time.Now,
		TimeOf:  func(string) int64 { return time.Now().UnixMilli() },
		Paused:  func(executor.Queue) bool { return false },
		Deleted: func(string) bool { return false },
		Logger:  discard,
	})
	n.Handover = NewHandover(HandoverConfig{CallTimeout: time.Second}, HandoverDeps{
		Unsent:  n.unsent,
		Added:   func() { n.woken = true },
		Peers:   peers,
		Members: members,
		Dir:     dir,
		Logger:  discard,
	})
	return n
}

// waiting counts the node's timers, which it must have asked to be reviewed.
func (n *testNode) waiting(t *testing.T) int {
	t.Helper()
	count := int(n.unsent.Stats().Waiting)
	if n.woken != (count > 0) {
		t.Errorf("%d timers wait, and Added was called: %t", count, n.woken)
	}
	return count
}

func openDir(t *testing.T) *datadir.Dir {
	t.Helper()
	dir, err := datadir.Open(disk.OS, t.TempDir(), "n1")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := dir.Close(); err != nil {
			t.Error(err)
		}
	})
	return dir
}

func unsentTimers(count int) []executor.Delivery {
	var deliveries []executor.Delivery
	for i := range count {
		id := fmt.Sprint("t", i)
		deliveries = append(deliveries, executor.Delivery{
			Record: &raftfsm.Record{Namespace: "default", ID: id, Queue: "q", Extra: &logv1.Extra{AtMostOnce: true}},
			Token:  raftfsm.Token{Namespace: "default", ID: id},
		})
	}
	return deliveries
}

// n1 stops. Its timers end up at n2, at n3 or at its own next start, and never at two of them.
func TestUnsentTimersHaveOneOwner(t *testing.T) {
	t.Parallel()
	const all = timersPerCall + 1
	type owners struct{ n2, n3, nextStart, countedLost int }
	for name, test := range map[string]struct {
		members    fakeMembers
		n2Fault    peerrpctest.Fault
		n2Stopping bool
		want       owners
	}{
		"the first peer takes them": {members: fakeMembers{"n2": true, "n3": true}, want: owners{n2: all}},
		"it is leaving":             {members: fakeMembers{"n2": false, "n3": true}, want: owners{n3: all}},
		"it is down":                {members: fakeMembers{"n2": true, "n3": true}, n2Fault: peerrpctest.Down, want: owners{n3: all}},
		"it is stopping, too":       {members: fakeMembers{"n2": true}, n2Stopping: true, want: owners{nextStart: all}},
		"there is no peer":          {want: owners{nextStart: all}},
		"its answer is lost": {
			members: fakeMembers{"n2": true, "n3": true},
			n2Fault: peerrpctest.LosesAnswers,
			want:    owners{n2: all, countedLost: all},
		},
	} {
		var network peerrpctest.Network
		dir := openDir(t)
		n1 := startNode(network.Node("n1"), dir, test.members)
		n2, n3 := startNode(network.Node("n2"), nil, nil), startNode(network.Node("n3"), nil, nil)
		network.Set("n2", test.n2Fault)
		if test.n2Stopping {
			n2.unsent.Close()
		}
		n1.unsent.Add(unsentTimers(all))
		if err := n1.HandOver(t.Context()); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		nextStart := startNode(network.Node("n1"), dir, nil)
		nextStart.Restore()
		got := owners{
			n2:          n2.waiting(t),
			n3:          n3.waiting(t),
			nextStart:   nextStart.waiting(t),
			countedLost: int(n1.unsent.Stats().Lost[executor.LostOutcomeUnknown]),
		}
		if got != test.want {
			t.Errorf("%s: got %+v, want %+v", name, got, test.want)
		}

		// The last run may have delivered them before it crashed.
		afterCrash := startNode(network.Node("n1"), dir, nil)
		afterCrash.Restore()
		if afterCrash.waiting(t) != 0 {
			t.Errorf("%s: the timers were restored twice", name)
		}
	}
}

func TestDamagedUnsentTimersAreRefused(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(*logv1.UnsentTimers){
		"a token is missing": func(timers *logv1.UnsentTimers) { timers.Tokens = nil },
		"a token is cut":     func(timers *logv1.UnsentTimers) { timers.Tokens[0] = timers.Tokens[0][:1] },
		"a record is empty":  func(timers *logv1.UnsentTimers) { timers.Records[0] = &logv1.Record{} },
		"no such priority":   func(timers *logv1.UnsentTimers) { timers.Records[0].Timer.Extra.Priority = raftfsm.MaxPriority + 1 },
	} {
		timers := unsentToProto(unsentTimers(1))
		damage(timers)
		if _, err := unsentFromProto(timers); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}
