package raftfsm

import (
	"fmt"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// A get of an overdue timer on disk kept it in memory for good, and a batch held the payloads of all its timers at once.
func TestCallsKeepNoFarTimerThatTheyDoNotChange(t *testing.T) {
	t.Parallel()
	const timers = 60
	each := func(of func(id string) *Command) (cmds []*Command) {
		for i := range timers {
			cmds = append(cmds, of(fmt.Sprint("t", i)))
		}
		return cmds
	}
	propose := func(g *fenced, cmds ...*Command) {
		entry, _ := g.prepared(1, 1000, cmds...)
		g.apply(entry)
	}
	atomic := func(cmds []*Command) *Command {
		return &Command{Kind: &logv1.Command_Atomic{Atomic: &logv1.Atomic{Commands: cmds}}}
	}
	keep := func(id string) *Command {
		return scheduleOf(&logv1.Schedule{Id: id, Queue: "q", DueMs: 1, IfExists: ifExistsKeep})
	}
	staleCancel := func(id string) *Command {
		return &Command{Kind: &logv1.Command_Cancel{Cancel: &logv1.Cancel{Id: id, ExpectedRevision: 999}}}
	}
	plan := func(id string) *Command {
		c := applyOf(id, 1, &logv1.Repeat{EveryMs: day})
		c.GetSchedule().Apply.Plan = true
		return c
	}
	for name, c := range map[string]struct {
		call func(g *fenced)
		left int
	}{
		"get":            {func(g *fenced) { g.f.Get("", "t0") }, timers},
		"usage":          {func(g *fenced) { g.f.UsageOf(DefaultNamespace, "t0") }, timers},
		"plans":          {func(g *fenced) { g.f.Answer(1, 1000, each(plan)) }, timers},
		"yields":         {func(g *fenced) { g.f.Yields(1000, each(plan)) }, timers},
		"keeps":          {func(g *fenced) { propose(g, each(keep)...) }, timers},
		"atomic keeps":   {func(g *fenced) { propose(g, atomic(each(keep))) }, timers},
		"resumes":        {func(g *fenced) { propose(g, each(resumeTimer)...) }, timers},
		"stale cancels":  {func(g *fenced) { propose(g, each(staleCancel)...) }, timers},
		"cancels":        {func(g *fenced) { propose(g, each(cancel)...) }, 0},
		"atomic cancels": {func(g *fenced) { propose(g, atomic(each(cancel))) }, 0},
		"lost cancels": {func(g *fenced) {
			entry, _ := g.prepared(1, 1000, each(cancel)...)
			g.f.ReleaseLocks(entry.Commands)
		}, timers},
	} {
		g := newFarLeader(t, 0, 1)
		g.spillLarge(timers)
		copied := must(g.f.SnapshotToCopy())
		most := g.watchTable()
		c.call(g)
		g.check()
		stats := g.f.FarStats()
		if *most > maxFetchBytes+2*largePayload || stats.TableBytes > 0 || stats.SpillableBytes > 0 || stats.Timers != c.left {
			t.Errorf("%s: the table had %d bytes, and is left with %+v", name, *most, stats)
		}
		if moves := len(copied.moved.names); moves != timers-c.left || len(g.f.leader.absentLocks) > 0 {
			t.Errorf("%s: a split is told of %d moves, and %d locks are left", name, moves, len(g.f.leader.absentLocks))
		}
		copied.Release()
	}
}

// A timer is on disk between the Prepare and the Apply of its cancel. The loader must bring it in with its lock.
func TestAFarTimerKeepsItsDeliveryLock(t *testing.T) {
	t.Parallel()
	g := newFarLeader(t, 0, 1)
	g.spillTimers(2)
	entry, _ := g.prepared(1, 1000, cancel("t0"))
	if loaded := g.load(9000, nil); loaded != 2 {
		t.Fatalf("%d timers were loaded, want 2", loaded)
	}
	if g.dispatch(1, "t0") || !g.dispatch(1, "t1") {
		t.Error("the timer with a cancel on its way is dispatched, or the other is not")
	}
	if r := g.apply(entry).Results[0]; r.Answer != AnswerCancelled {
		t.Errorf("the cancel answers %+v", r)
	}
}
