package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/judge"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
	"github.com/carillon-timers/carillon/jepsen-lite/poll"
)

const (
	// The tenant that has the bad day.
	dayNamespace, dayQueue = "troubled", "backlog"
	// dayWriters schedule at once, in batches as those of a flood.
	dayWriters = 4
	// dayMemoryMiB and dayShards are small, so that a day is short.
	dayMemoryMiB, dayShards = 192, 4
)

// day is one of the badDays, on a cluster of its own.
type day struct {
	*operator
	tenant *client.Client
	// count is how many timers the tenant has. The payload of each begins at its number in noise.
	count int
	noise []byte
	// limitsMiB is the memory that each node may have beside its code, which alone would take a quarter of a small limit.
	limitsMiB map[*local.Node]int
	// failovers last from the death of a node until it leads again.
	failovers []interval

	bystander     *bystander // nil while there is none
	stopBystander func() error
	// noticed is what the bystanders have suffered. It does not end the day.
	noticed error
}

// liveBadDays runs the chosen days, also after one has failed.
func (r *run) liveBadDays(ctx context.Context) (green bool, err error) {
	names := slices.Sorted(maps.Keys(badDays))
	chosen := names
	if r.Days != "" {
		chosen = strings.Split(r.Days, ",")
	}
	if slices.ContainsFunc(chosen, func(name string) bool { return badDays[name] == nil }) {
		return false, fmt.Errorf("invalid -days %q: expected some of %s", r.Days, strings.Join(names, ","))
	}
	if r.Payload < 1 || r.Times < 1 {
		return false, fmt.Errorf("invalid -payload %d or -times %d: expected at least 1", r.Payload, r.Times)
	}
	var report judge.Report
	for _, name := range chosen {
		if ctx.Err() != nil {
			return false, ctx.Err()
		}
		r.log("day %s: %d times %d MiB, in payloads of %d bytes", name, r.Times, r.MemoryMiB, r.Payload)
		if err := r.liveBadDay(ctx, name); err != nil {
			r.log("day %s has failed: %v", name, err)
			report.Violations = append(report.Violations, judge.Violation{Promise: "P13 isolated", ID: name, Text: err.Error()})
		}
	}
	return r.conclude(report), nil
}

func (r *run) liveBadDay(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	own := &run{Options: r.Options, history: r.history, started: r.started}
	own.Out = filepath.Join(r.Out, name)
	if err := os.MkdirAll(own.Out, 0o755); err != nil {
		return err
	}
	if err := own.setUp(ctx); err != nil {
		return err
	}
	defer own.cluster.Stop()
	for _, cl := range own.workload.Clients {
		defer cl.Close()
	}
	tenant, err := client.Dial(ctx, client.Config{Addrs: own.cluster.Addrs(), Namespace: dayNamespace})
	if err != nil {
		return err
	}
	defer tenant.Close()
	d := &day{operator: &operator{run: own, ctx: ctx}, tenant: tenant, limitsMiB: map[*local.Node]int{}}
	d.count = r.Times * r.MemoryMiB << 20 / r.Payload
	d.noise = make([]byte, d.count+r.Payload)
	rand.Read(d.noise)
	for _, p := range own.cluster.Nodes {
		d.limitsMiB[p] = r.MemoryMiB
	}

	d.awaitInSync()
	d.admitBystander()
	badDays[name](d)
	d.dismissBystander()
	d.do(func() error { return own.cluster.FindLogged(local.Diverged, local.Damaged) })
	if err := errors.Join(d.err, d.noticed); err != nil {
		return err
	}
	own.cluster.Kill()
	return os.RemoveAll(own.Out) // all days together would take tens of gigabytes
}

func (d *day) admitBystander() {
	d.do(func() (err error) {
		// A new namespace, since a backup brings back the timers of the bystander before.
		d.bystander, d.stopBystander, err = startBystander(d.ctx, d.cluster, fmt.Sprint("healthy-", time.Now().Unix()))
		return err
	})
}

func (d *day) dismissBystander() {
	if d.bystander == nil {
		return
	}
	lost := d.stopBystander()
	figures, err := d.bystander.judge(d.failovers)
	d.log("healthy tenant: %s", figures)
	d.bystander, d.noticed = nil, errors.Join(d.noticed, lost, err)
}

// step does something, and then checks that each node lives and has kept to its memory.
func (d *day) step(name string, do func(context.Context) error) {
	d.do(func() error {
		return d.steps(d.ctx, func() (string, error) {
			return checkResident(d.cluster.Nodes, func(p *local.Node) int { return d.limitsMiB[p] + codeMiB(p) })
		}, step{name, do})
	})
}

// failover is a step in which a node dies and returns.
func (d *day) failover(name string, cause func()) {
	d.step("before the kill", func(context.Context) error { return nil }) // a process takes its peak with it
	d.step(name, func(context.Context) error {
		began := time.Now()
		cause()
		latest := time.Now().Add(failoverLimit) // a split keeps the leaderships from being spread for much longer
		d.until("the node leads again", func(s client.ClusterStatus) bool { return s.Ready && d.leadershipsAreSpread() })
		ended := slices.MinFunc([]time.Time{time.Now(), latest}, time.Time.Compare)
		d.failovers = append(d.failovers, interval{from: began, to: ended})
		return d.err
	})
}

func (d *day) leadershipsAreSpread() bool {
	shards, err := d.nemesis.Client.Shards(d.ctx)
	return err == nil && !slices.ContainsFunc(shards, func(s client.Shard) bool {
		return !s.Firing || s.Leader != s.Replicas[0]
	})
}

// crash kills the leader of a random shard, and starts it again.
func (d *day) crash() {
	d.do(func() error {
		_, leader, err := d.nemesis.someLeader(d.ctx)
		if err != nil {
			return err
		}
		d.failover("restart", func() { d.restart(leader) })
		return d.err
	})
}

func (d *day) restart(p *local.Node) {
	d.kill(p)
	d.pause(time.Second)
	d.do(func() error { return d.nemesis.restart(d.ctx, p) })
}

func (d *day) payload(number int) []byte { return d.noise[number : number+d.Payload] }

// inBatches returns a step that passes all the tenant's timers to use, with the number of each batch's first.
func (d *day) inBatches(use func(ctx context.Context, timers []client.Timer, first int) error) func(context.Context) error {
	size := max(1, min(floodBatchTimers, floodBatchBytes/d.Payload))
	return func(ctx context.Context) error {
		ctx, fail := context.WithCancelCause(ctx)
		defer fail(nil)
		var taken atomic.Int64
		var writers sync.WaitGroup
		for range dayWriters {
			writers.Go(func() {
				for ctx.Err() == nil {
					first := int(taken.Add(int64(size))) - size
					if first >= d.count {
						return
					}
					timers := make([]client.Timer, min(size, d.count-first))
					for i := range timers {
						timers[i] = client.Timer{ID: strconv.Itoa(first + i), Queue: dayQueue, Payload: d.payload(first + i)}
					}
					call, cancel := context.WithTimeout(ctx, floodStall/2)
					if err := use(call, timers, first); err != nil {
						fail(fmt.Errorf("at timer %d of %d: %w", first, d.count, err))
					}
					cancel()
				}
			})
		}
		writers.Wait()
		return context.Cause(ctx)
	}
}

// fill schedules the tenant's timers as fast as the cluster takes them. shape completes the timer with a number.
func (d *day) fill(shape func(number int, t *client.Timer)) {
	d.step("fill", d.inBatches(func(ctx context.Context, timers []client.Timer, first int) error {
		for i := range timers {
			shape(first+i, &timers[i])
		}
		_, err := d.tenant.ScheduleBatch(ctx, timers)
		return err
	}))
}

// await is a step that waits until a number is as wanted. It fails if the number stands still for floodStall.
func (d *day) await(what string, want int, read func() (int64, error)) {
	d.step(fmt.Sprint(want, " ", what), func(ctx context.Context) error {
		before, movedAt := int64(-1), time.Now()
		return poll.Every(250*time.Millisecond).Retry(ctx, func() error {
			got, err := read()
			if err == nil && got == int64(want) {
				return nil
			}
			if err == nil && got != before {
				before, movedAt = got, time.Now()
			}
			err = errors.Join(fmt.Errorf("the number stays at %d", before), err)
			if time.Since(movedAt) > floodStall {
				return poll.Final(err)
			}
			return err
		})
	})
}

func (d *day) awaitCount(what string, filter client.Filter, want int) {
	d.await("timers "+what, want, func() (int64, error) { return d.tenant.Count(d.ctx, client.CountQuery{Filter: filter}) })
}

// awaitQueue waits until a figure of the tenant's queue counts all its timers.
func (d *day) awaitQueue(what string, figure func(client.Queue) int64) {
	d.await("timers "+what, d.count, func() (sum int64, err error) {
		queues, err := d.tenant.Queues(d.ctx)
		for _, q := range queues {
			sum += figure(q)
		}
		return sum, err
	})
}

// working runs a worker of the tenant for as long as a function takes.
func (d *day) working(queues []string, handler client.Handler, meanwhile func()) {
	d.do(func() (err error) {
		ctx, stop := context.WithCancel(d.ctx)
		var worker sync.WaitGroup
		worker.Go(func() { err = d.tenant.WorkQueues(ctx, queues, handler, client.WorkOptions{Concurrency: 64}) })
		meanwhile()
		stop()
		worker.Wait()
		return errors.Join(d.err, err)
	})
}

// drain works off the tenant's queue. Each timer must come, with its payload, and in order.
func (d *day) drain() { d.drainQueues([]string{dayQueue}, d.count) }

// drainQueues is drain for some queues, which have so many of the timers.
func (d *day) drainQueues(queues []string, count int) {
	got := d.newArrivals()
	handle := func(_ context.Context, delivery client.Delivery) error {
		got.add(delivery)
		return nil
	}
	d.working(queues, handle, func() { d.awaitCount("are left", client.Filter{}, d.count-count) })
	d.do(func() error { return got.check(count) })
}

// arrivals are the deliveries of the tenant's timers.
type arrivals struct {
	day *day // set before sharing

	mu sync.Mutex
	// What follows is guarded by mu. intact has the numbers of the timers that have come with their payloads.
	intact map[int]bool
	// ordered has the deliveries without their payloads, by queue and shard.
	ordered map[string][]client.Delivery
}

func (d *day) newArrivals() *arrivals {
	return &arrivals{day: d, intact: map[int]bool{}, ordered: map[string][]client.Delivery{}}
}

func (a *arrivals) add(d client.Delivery) {
	number, err := strconv.Atoi(d.ID)
	a.mu.Lock()
	defer a.mu.Unlock()
	if err == nil && bytes.Equal(d.Payload, a.day.payload(number)) {
		a.intact[number] = true
	}
	scope := fmt.Sprint(d.Queue, "/", d.Shard)
	a.ordered[scope] = append(a.ordered[scope],
		client.Delivery{ID: d.ID, Due: d.Due, HandedOut: d.HandedOut, Epoch: d.Epoch, Attempt: d.Attempt})
}

func (a *arrivals) check(count int) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.intact) != count {
		return fmt.Errorf("%d of %d timers have come with their payloads", len(a.intact), count)
	}
	for _, deliveries := range a.ordered {
		if err := judgeOrder(deliveries); err != nil {
			return err
		}
	}
	return nil
}
