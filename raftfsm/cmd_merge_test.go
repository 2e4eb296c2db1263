package raftfsm

import (
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// mergeTaken is when the backups of these tests are taken.
const mergeTaken = 2000

func newestReplica(t *testing.T) *replica {
	r := newReplica(t, Options{})
	opening := begin(1, 1000)
	opening.Level = NewestLevel
	r.apply(opening)
	return r
}

// mergesOf returns a Merge for each timer and dead letter of a replica.
func mergesOf(t *testing.T, r *replica) []*logv1.Merge {
	t.Helper()
	snapshot, err := r.f.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snapshot.Release()
	var merges []*logv1.Merge
	for part := range snapshot.Records() {
		for _, record := range part.Records {
			namespace, id := TimerOf(record)
			stored, _ := (&logv1.Merge{Namespace: namespace, Id: id, Record: record, TakenMs: mergeTaken}).MarshalVT()
			m := &logv1.Merge{}
			if err := m.UnmarshalVT(stored); err != nil {
				t.Fatal(err)
			}
			merges = append(merges, m)
		}
	}
	return merges
}

func mergeCommand(m *logv1.Merge) *Command { return &Command{Kind: &logv1.Command_Merge{Merge: m}} }

// settleNew schedules the timer "a", and acks it or lets it die.
func settleNew(r *replica, clock int64, dies bool) {
	revision := r.one(1, clock, schedule("a", clock)).Revision
	token := Token{Epoch: 1, Revision: revision, Namespace: DefaultNamespace, ID: "a"}
	command := token.Complete()
	if dies {
		command = token.Retry("broken")
		command.GetRetry().Dead = true
	}
	r.one(1, clock+1, command)
}

// What a shard knows about a timer since the backup wins over the backup. What it knows from before does not.
func TestMergeAddsOnlyWhatIsMissing(t *testing.T) {
	t.Parallel()
	cancelled := func(r *replica) { r.one(1, 3000, schedule("a", 7000)); r.one(1, 3000, cancel("a")) }
	const longAfter = 3000 + 24*3600*1000
	for name, c := range map[string]struct {
		before           func(r *replica)
		includeCancelled bool
		code             Code
		state            State
	}{
		"missing":              {before: func(*replica) {}},
		"pending":              {before: func(r *replica) { r.one(1, 3000, schedule("a", 7000)) }, code: AlreadyExists},
		"fired":                {before: func(r *replica) { settleNew(r, 3000, false) }, code: NotPending, state: Fired},
		"fired before":         {before: func(r *replica) { settleNew(r, 1000, false) }},
		"died before":          {before: func(r *replica) { settleNew(r, 1000, true) }},
		"cancelled":            {before: cancelled, code: NotPending, state: Cancelled},
		"cancelled, yet asked": {before: cancelled, includeCancelled: true},
		"only its letter is left": {
			before: func(r *replica) { settleNew(r, 3000, true); r.one(1, longAfter, cancel("other")) },
			code:   NotPending,
			state:  Dead,
		},
	} {
		from, to := newestReplica(t), newestReplica(t)
		from.one(1, 1500, schedule("a", 5000))
		m := mergesOf(t, from)[0]
		m.IncludeCancelled, m.Revision = c.includeCancelled, 1<<40
		c.before(to)
		clock := max(4000, to.f.s.clock)
		got := to.one(1, clock, mergeCommand(m))
		if got.Code != c.code || got.State != c.state {
			t.Errorf("%s: got %+v, want %v and %v", name, got, c.code, c.state)
		}
		if c.code != OK {
			continue
		}
		if got.Due != 5000 || got.Revision <= m.Revision {
			t.Errorf("%s: it was added as %+v", name, got)
		}
		if again := to.restored().one(1, clock, mergeCommand(m)); again.Code != AlreadyExists {
			t.Errorf("%s, again: %+v", name, again)
		}
	}
}

// The clock of the node that takes a backup may be ahead of a shard leader's. A timer that ended just after the backup
// then seemed to have ended before it, and the merge brought it back.
func TestMergeKnowsATimerThatEndedByASlowerClock(t *testing.T) {
	t.Parallel()
	const ended, longAfter = mergeTaken - 100, 24 * 3600 * 1000
	for state, at := range map[State]int64{Cancelled: mergeTaken, Dead: longAfter} {
		r := newestReplica(t)
		revision := r.one(1, 1500, schedule("a", 1600)).Revision
		m := mergesOf(t, r)[0]
		end := cancel("a")
		if state == Dead {
			end = retry("a", revision, 0, 1)
			end.GetRetry().Dead = true
		}
		r.one(1, ended, end)
		if got := r.one(1, at, mergeCommand(m)); got.Code != NotPending || got.State != state {
			t.Errorf("got %+v, want it to stay %v", got, state)
		}
	}
}

// One ID can have several dead letters and a pending timer. Each is added once, and none keeps another out.
func TestMergeAddsEachDeadLetterOnce(t *testing.T) {
	t.Parallel()
	from, to := newestReplica(t), newestReplica(t)
	settleNew(from, 1100, true)
	settleNew(from, 1200, true)
	from.one(1, 1300, schedule("a", 5000))
	for _, want := range []Code{OK, AlreadyExists} {
		for _, m := range mergesOf(t, from) {
			if got := to.one(1, 3000, mergeCommand(m)); got.Code != want {
				t.Errorf("got %+v, want %v for %v", got, want, m)
			}
		}
		to = to.restored()
	}
	if stats := to.f.Stats(); stats.Dead != 2 || stats.Pending != 1 {
		t.Errorf("got %+v", stats)
	}
}

func TestMergeRefusals(t *testing.T) {
	t.Parallel()
	from := newestReplica(t)
	from.one(1, 1500, schedule("a", 5000))
	for name, c := range map[string]struct {
		change func(*logv1.Merge)
		code   Code
	}{
		"an epoch under which tokens would not grow": {func(m *logv1.Merge) { m.Epoch = 2 }, StaleEpoch},
		"the record of another timer":                {func(m *logv1.Merge) { m.Id = "b" }, Invalid},
		"no record":                                  {func(m *logv1.Merge) { m.Record = nil }, Invalid},
		"no timer":                                   {func(m *logv1.Merge) { m.Record.Timer = nil }, Invalid},
	} {
		m, to := mergesOf(t, from)[0], newestReplica(t)
		c.change(m)
		if got := to.one(1, 3000, mergeCommand(m)); got.Code != c.code || to.f.Stats().Pending != 0 {
			t.Errorf("%s: got %+v, want %v", name, got, c.code)
		}
	}
}
