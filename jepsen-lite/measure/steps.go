package measure

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// step measures something for one or more targets.
type step struct {
	targets string // separated by spaces
	run     func(*driver, context.Context) ([]Row, error)
}

// stages are the steps in their order; each stage has fresh servers. The first is run with each number of shards.
var stages = [][]step{
	{{"T1", (*driver).rest}, {"T3", (*driver).pace}},
	{
		{"T19 T19a", steady(1000)},
		{"T19 T19b", steady(5000)},
		{"T2 T9", (*driver).fires},
		{"T10", (*driver).burst},
		{"T8", (*driver).life},
		{"T4 T4a", rate("T4", "schedules/s, one / 8 callers", "1.5x NATS", 1, 1)},
		{"T4 T4b", rate("T4", "schedules/s, one / 8 callers", "1.5x NATS", 8, 1)},
		{"T5", rate("T5", "schedules/s, 64 callers", "3x NATS", 64, 1)},
		{"T6", rate("T6", "schedules/s, 512 callers", "4x NATS", 512, 1)},
		{"T7", rate("T7", "schedules/s, 8 callers with batches of 500", "6x NATS, 1.5x PostgreSQL", 8, 500)},
	},
	{{"T16", (*driver).touches}},
	{{"T17", (*driver).neighbours}},
	{{"T11", (*driver).strikes}},
	{{"T12 T13 T15", (*driver).pile}, {"T15", (*driver).firesOfMany}, {"T13 T15", (*driver).restart}},
}

const (
	// steadyRate is how many timers a second are scheduled or fall due where a rate is given.
	steadyRate = 1000
	// paceCallers schedule them.
	paceCallers = 64
	// burstTimers are due at one instant.
	burstTimers = 10_000
	// restSettle is how long servers have nothing to do before that is measured, pileSettle how long they have to give back memory that only
	// the load needed.
	restSettle, pileSettle = 3 * time.Second, 30 * time.Second
	// fillRate is the least rate at which timers are expected to be accepted in batches.
	fillRate = 5000
	// restartLimit bounds the wait for the first fire after all servers were killed.
	restartLimit = 5 * time.Minute
)

// withCost adds what the load took of the servers' processors.
func withCost(r Row, c cost) []Row {
	return []Row{r, {r.Target, "cores of all servers / µs of them for each timer", "", []float64{c.cores, c.micros}}}
}

// rest is T1: what the servers take while a worker waits and no timer is there.
func (d *driver) rest(ctx context.Context) ([]Row, error) {
	stop := d.working(ctx, func(string) {})
	err := local.Pause(ctx, restSettle)
	from, failed := d.mark()
	if err = errors.Join(err, failed); err == nil {
		err = local.Pause(ctx, 2*d.duration)
	}
	c, failed := d.since(from, 0)
	return []Row{{"T1", "cores of all servers at rest, " + d.shards(), "0.1", []float64{c.cores}}}, errors.Join(err, failed, stop())
}

// pace is T3: how long a schedule takes at a steady rate.
func (d *driver) pace(ctx context.Context) ([]Row, error) {
	var mu sync.Mutex
	var took []time.Duration // guarded by mu
	ids, due := newIDs(), far()
	from, err := d.mark()
	if err != nil {
		return nil, err
	}
	count := int64(steadyRate * d.duration.Seconds())
	done, err := load{paceCallers, 1, count, from.at.Add(2 * d.duration)}.run(ctx, func(ctx context.Context, i, _ int64) error {
		if err := pause(ctx, from.at.Add(time.Duration(i)*time.Second/steadyRate)); err != nil {
			return err
		}
		began := time.Now()
		err := d.Schedule(ctx, []Timer{d.timer(ids, i, due(i))})
		mu.Lock()
		defer mu.Unlock()
		took = append(took, time.Since(began))
		return err
	})
	c, failed := d.since(from, done)
	slices.Sort(took)
	return []Row{
		{"T3", "a schedule at 1,000/s, p50, ms, " + d.shards(), "1.5", []float64{quantile(took, 0.5)}},
		{"T3", "cores of all servers meanwhile", "", []float64{c.cores}},
	}, errors.Join(err, failed)
}

// rate is one of T4 to T7: how many timers a second are accepted.
func rate(target, what, aim string, callers, batch int) func(*driver, context.Context) ([]Row, error) {
	return func(d *driver, ctx context.Context) ([]Row, error) {
		from, err := d.mark()
		if err != nil {
			return nil, err
		}
		done, err := d.schedule(ctx, load{callers, batch, 0, from.at.Add(d.duration)}, newIDs(), far())
		elapsed := time.Since(from.at).Seconds()
		c, failed := d.since(from, done)
		return withCost(Row{target, what, aim, []float64{float64(done) / elapsed}}, c), errors.Join(err, failed)
	}
}

// fires are T2 and T9.
func (d *driver) fires(ctx context.Context) ([]Row, error) {
	f, err := d.fire(ctx, "T9", int64(2*steadyRate*d.duration.Seconds()), steadyRate, nil)
	return []Row{
		{"T2", "cores of all servers at 1,000 fires and acks/s", "0.2", []float64{f.cost.cores}},
		{"T9", "lateness at 1,000 fires/s, p50 / p99, ms", "0.3 / 1.5", []float64{f.p50, f.p99}},
	}, err
}

// burst is T10.
func (d *driver) burst(ctx context.Context) ([]Row, error) {
	f, err := d.fire(ctx, "T10", burstTimers, 0, nil)
	return []Row{
		{"T10", "10,000 due at one instant: all dispatched, ms", "60", []float64{f.max}},
		{"T10", "µs of the servers for each timer", "", []float64{f.cost.micros}},
	}, err
}

// strikes is T11: how late the latest timer is while the leader is struck.
func (d *driver) strikes(ctx context.Context) (rows []Row, err error) {
	system, ok := d.System.(Replicated)
	if !ok {
		return nil, nil
	}
	for _, strike := range []func(*local.Process) error{
		func(p *local.Process) error { p.Kill(); return nil },
		func(p *local.Process) error { p.Signal(syscall.SIGSTOP); return nil },
		func(p *local.Process) error { p.Stop(); return p.Start() },
	} {
		ready, cancel := context.WithTimeout(ctx, time.Minute)
		leader, err := system.Leader(ready)
		cancel()
		if err != nil {
			return rows, err
		}
		f, err := d.fire(ctx, "T11", int64(2*steadyRate*d.duration.Seconds()), steadyRate, func() error { return strike(leader) })
		leader.Signal(syscall.SIGCONT)
		if err := errors.Join(err, leader.Start()); err != nil {
			return rows, err
		}
		rows = append(rows, Row{"T11", "worst lateness, leader killed / frozen / stopped as planned, ms", "50 / 400 / 10", []float64{f.max}})
	}
	return rows, nil
}

// pile is T12, and the first of T15: what many pending timers take. They stay for the next steps.
func (d *driver) pile(ctx context.Context) ([]Row, error) {
	before, err := d.memory()
	if err != nil {
		return nil, err
	}
	from, err := d.mark()
	if err != nil {
		return nil, err
	}
	if err := d.fill(ctx, d.pending, newIDs(), from.at.Add(time.Minute+time.Duration(d.pending)*time.Second/fillRate), far()); err != nil {
		return nil, err
	}
	rate := float64(d.pending) / time.Since(from.at).Seconds()
	c, err := d.since(from, d.pending)
	if err == nil {
		err = local.Pause(ctx, pileSettle)
	}
	if err != nil {
		return nil, err
	}
	after, err := d.memory()
	return append([]Row{
		{"T12", "memory of a server for each of " + d.many() + ", B", "200", []float64{(after - before) / float64(d.pending)}},
	}, withCost(Row{"T15", "schedules/s in batches until there are " + d.many(), "0.9 of that with 1,000,000", []float64{rate}}, c)...), err
}

// firesOfMany is T9 with many timers pending.
func (d *driver) firesOfMany(ctx context.Context) ([]Row, error) {
	f, err := d.fire(ctx, "T15", int64(2*steadyRate*d.duration.Seconds()), steadyRate, nil)
	return []Row{{"T15", "lateness at 1,000 fires/s with " + d.many() + ", p50 / p99, ms", "p99 5", []float64{f.p50, f.p99}}}, err
}

// many tells how many timers are pending.
func (d *driver) many() string { return number(float64(d.pending)) + " pending" }

// shards tells with how many Carillon is at rest.
func (d *driver) shards() string {
	return strings.Trim(strings.ReplaceAll(fmt.Sprint(d.sizes), " ", " / "), "[]") + " shards"
}

// restart is T13: how long it takes from the start to the first fire after all servers were killed. Some timers fall due all the time.
func (d *driver) restart(ctx context.Context) ([]Row, error) {
	ctx, cancel := context.WithTimeout(ctx, restartLimit)
	defer cancel()
	const trickle = 50 * time.Millisecond
	ids, from := newIDs(), time.Now()
	if err := d.fill(ctx, int64(restartLimit/trickle), ids, from.Add(time.Minute), func(i int64) time.Time {
		return from.Add(time.Duration(i) * trickle)
	}); err != nil {
		return nil, err
	}
	var killing sync.WaitGroup
	for _, s := range d.Servers() {
		killing.Go(s.Kill)
	}
	killing.Wait()
	began := time.Now()
	fired, came := context.WithCancel(ctx)
	defer came()
	var once sync.Once
	var first time.Duration
	var starting sync.WaitGroup
	starting.Go(func() { // a server that finds something left of its former life ends, and is started again, as anybody's supervisor does
		for fired.Err() == nil {
			for _, s := range d.Servers() {
				_ = s.Start() // as above
			}
			_ = local.Pause(fired, 20*time.Millisecond) // it ends with the first fire
		}
	})
	var err error
	for fired.Err() == nil {
		err = d.Work(fired, func(id string) { // it fails while the servers are not up
			if _, ok := ids.number(id); ok {
				once.Do(func() { first = time.Since(began); came() })
			}
		})
		_ = local.Pause(fired, 20*time.Millisecond) // as above
	}
	starting.Wait()
	if first == 0 {
		return nil, errors.Join(errors.New("no timer fired after all servers were killed"), err, ctx.Err())
	}
	return []Row{
		{"T13", "all killed with " + d.many() + ": start to the first fire, s", "1.5; with 10,000,000: 5", []float64{first.Seconds()}},
	}, nil
}
