package delivery

import (
	"fmt"
	"strings"

	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/transport/webhook"
)

// Deliverer delivers the timers of some queues. *hub.Hub and *Webhooks implement it.
type Deliverer interface {
	executor.Deliverer
	// Forget drops what is remembered of a shard.
	Forget(shard uint32)
	// WaitReason says why the ready timers of a queue are not taken; empty if they are.
	WaitReason(queue executor.Queue) string
}

// DispatcherDeps are what a Dispatcher needs from the rest of the node.
type DispatcherDeps struct {
	Workers  Deliverer
	Webhooks Deliverer
	// TimeOf is the time of a namespace, in Unix milliseconds.
	TimeOf func(namespace string) int64
	// Holds are the limits that can hold a due timer back before any consumer sees it. Each says why it does so, or
	// returns the empty string. The first reason is the one that clients get.
	Holds []func(*raftfsm.Record) string
	// Backlog counts the timers of the backlog on disk that a due timer is part of, or waits behind; 0 if there is none.
	Backlog func(*raftfsm.Record) int64
}

// Dispatcher gives each queue to its Deliverer. It is the executor.Deliverer of all shards of a node.
type Dispatcher struct {
	deps DispatcherDeps // set before sharing
}

// NewDispatcher returns a Dispatcher.
func NewDispatcher(deps DispatcherDeps) *Dispatcher { return &Dispatcher{deps: deps} }

func (d *Dispatcher) delivererOf(queue executor.Queue) Deliverer {
	if webhook.IsQueue(queue) {
		return d.deps.Webhooks
	}
	return d.deps.Workers
}

// Ready implements executor.Deliverer.
func (d *Dispatcher) Ready(source executor.Source, queue executor.Queue) {
	d.delivererOf(queue).Ready(source, queue)
}

// Forget drops what is remembered of a shard that this node no longer has.
func (d *Dispatcher) Forget(shard uint32) {
	d.deps.Workers.Forget(shard)
	d.deps.Webhooks.Forget(shard)
}

// WaitReason says why a due timer is not delivered. It is empty if the timer is not due, or nothing holds it up. Only the
// leader of the timer's shard knows the reason.
func (d *Dispatcher) WaitReason(status raftfsm.Status) string {
	timer := status.Record
	if status.State != raftfsm.Pending || timer.NextDue > d.deps.TimeOf(timer.Namespace) {
		return ""
	}
	var reasons []string
	if reason := d.holdReason(timer); reason != "" {
		reasons = append(reasons, reason)
	}
	if timers := d.deps.Backlog(timer); timers > 0 {
		reasons = append(reasons, fmt.Sprintf("its queue has a backlog of %s on disk in this shard, which is delivered in order",
			input.Count(timers, "timer")))
	}
	return strings.Join(reasons, "; ")
}

// holdReason names the limit or the consumer that a due timer waits for; empty if there is none.
func (d *Dispatcher) holdReason(timer *raftfsm.Record) string {
	for _, hold := range d.deps.Holds {
		if reason := hold(timer); reason != "" {
			return reason
		}
	}
	queue := executor.Queue{Namespace: timer.Namespace, Name: timer.Queue}
	return d.delivererOf(queue).WaitReason(queue)
}
