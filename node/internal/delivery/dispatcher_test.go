package delivery

import (
	"fmt"
	"slices"
	"testing"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/transport/convert"
)

type fakeDeliverer struct {
	reason string
	calls  []string
}

func (f *fakeDeliverer) Ready(_ executor.Source, queue executor.Queue) {
	f.calls = append(f.calls, queue.Name)
}
func (f *fakeDeliverer) Forget(shard uint32)              { f.calls = append(f.calls, fmt.Sprint("forget ", shard)) }
func (f *fakeDeliverer) WaitReason(executor.Queue) string { return f.reason }

var hookQueue = convert.StoredQueue("https://example.com")

func TestEachQueueHasOneDeliverer(t *testing.T) {
	t.Parallel()
	workers, webhooks := &fakeDeliverer{}, &fakeDeliverer{}
	dispatcher := NewDispatcher(DispatcherDeps{Workers: workers, Webhooks: webhooks})
	dispatcher.Ready(nil, executor.Queue{Namespace: "default", Name: "mail"})
	dispatcher.Ready(nil, executor.Queue{Namespace: "default", Name: hookQueue})
	dispatcher.Forget(3)
	if !slices.Equal(workers.calls, []string{"mail", "forget 3"}) || !slices.Equal(webhooks.calls, []string{hookQueue, "forget 3"}) {
		t.Errorf("the workers got %q, the webhooks %q", workers.calls, webhooks.calls)
	}
}

func TestWhyADueTimerWaits(t *testing.T) {
	t.Parallel()
	const now = 100
	holdQueues := func(reason string, queues ...string) func(*raftfsm.Record) string {
		return func(timer *raftfsm.Record) string {
			if slices.Contains(queues, timer.Queue) {
				return reason
			}
			return ""
		}
	}
	dispatcher := NewDispatcher(DispatcherDeps{
		Workers:  &fakeDeliverer{reason: "no worker"},
		Webhooks: &fakeDeliverer{reason: "the host is busy"},
		TimeOf:   func(string) int64 { return now },
		Holds:    []func(*raftfsm.Record) string{holdQueues("paused", "a"), holdQueues("over quota", "a", "b")},
		Backlog:  func(timer *raftfsm.Record) int64 { return map[string]int64{"long": 12}[timer.Queue] },
	})
	for _, test := range []struct {
		state raftfsm.State
		due   int64
		queue string
		want  string
	}{
		{raftfsm.Pending, now, "a", "paused"},
		{raftfsm.Pending, now, "b", "over quota"},
		{raftfsm.Pending, now, "c", "no worker"},
		{raftfsm.Pending, now, hookQueue, "the host is busy"},
		{raftfsm.Pending, now, "long",
			"no worker; its queue has a backlog of 12 timers on disk in this shard, which is delivered in order"},
		{raftfsm.Pending, now + 1, "a", ""},
		{raftfsm.Firing, now, "a", ""},
	} {
		status := raftfsm.Status{State: test.state, Record: &raftfsm.Record{NextDue: test.due, Queue: test.queue}}
		if got := dispatcher.WaitReason(status); got != test.want {
			t.Errorf("%+v: got %q", test, got)
		}
	}
}
