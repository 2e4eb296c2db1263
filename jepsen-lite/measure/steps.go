package measure

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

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
	// The timers of a pile are due from pileAhead on, spread over pileSpread. None is far, so all stay in memory.
	pileAhead, pileSpread = 30 * time.Minute, 25 * time.Minute
	// restartLimit bounds the wait for the first fire after all servers were killed.
	restartLimit = 5 * time.Minute
)

// costWhat names a detail that the tables leave to the log and the JSON.
const costWhat = "cores of all servers / µs of them for each timer"

// withCost adds what the load took of the servers' processors.
func withCost(r Row, c cost) []Row {
	return []Row{r, {r.Target, costWhat, "", []float64{c.cores, c.micros}}}
}

// rest is T1: what the servers take while a worker waits and no timer is there.
func rest(aim string) stepFunc {
	return func(d *driver, ctx context.Context) ([]Row, error) {
		stop := d.working(ctx, func(string) {})
		from := time.Now().Add(restSettle)
		c, err := d.costBetween(ctx, from, from.Add(2*d.duration), 0)
		what := "Cores of all servers, idle"
		if d.stage.shards != 0 {
			what += fmt.Sprintf(", with %d shards", d.stage.shards)
		}
		return []Row{{"T1", what, aim, []float64{c.cores}}}, errors.Join(err, stop())
	}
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
	d.expectRate(float64(done)/time.Since(from.at).Seconds(), steadyRate)
	c, failed := d.since(from, done)
	slices.Sort(took)
	return []Row{
		{"T3", "1,000 schedules per second: latency, p50, ms", "0.6", []float64{quantile(took, 0.5)}},
		{"T3", "1,000 schedules per second: cores of all servers", "0.45", []float64{c.cores}},
	}, errors.Join(err, failed)
}

// rate is one of T4 to T7: how many timers a second are accepted.
func rate(target, what, aim string, callers, batch int) stepFunc {
	return func(d *driver, ctx context.Context) ([]Row, error) {
		from, err := d.mark()
		if err != nil {
			return nil, err
		}
		done, err := d.schedule(ctx, d.Schedule, load{callers, batch, 0, from.at.Add(d.duration)}, newIDs(), far())
		elapsed := time.Since(from.at).Seconds()
		c, failed := d.since(from, done)
		return withCost(Row{target, what, aim, []float64{float64(done) / elapsed}}, c), errors.Join(err, failed)
	}
}

// steadyCount is how many timers fall due while lateness is measured.
func (d *driver) steadyCount() int64 { return int64(2 * steadyRate * d.duration.Seconds()) }

// fires are T2 and T9.
func (d *driver) fires(ctx context.Context) ([]Row, error) {
	f, err := d.fireSoon(ctx, "T9", d.steadyCount(), steadyRate)
	return []Row{
		{"T2", "1,000 fires and acks per second: cores of all servers", "0.2", []float64{f.cost.cores}},
		{"T9", "1,000 fires per second: lateness, p50 / p99, ms", "0.15 / 1.5", []float64{f.p50, f.p99}},
	}, err
}

// burst is T10.
func (d *driver) burst(ctx context.Context) ([]Row, error) {
	f, err := d.fireSoon(ctx, "T10", burstTimers, 0)
	return withCost(Row{"T10", "Time to deliver 10,000 timers that are due at once, ms", "40", []float64{f.max}}, f.cost), err
}

func kill(p *local.Process) error {
	p.Kill()
	return nil
}

func freeze(p *local.Process) error {
	p.Signal(syscall.SIGSTOP)
	return nil
}

func stopAndStart(p *local.Process) error {
	p.Stop()
	return p.Start()
}

// strike is T11: how late the latest timer is while the leader is struck.
func strike(what, aim string, blow func(*local.Process) error) stepFunc {
	return func(d *driver, ctx context.Context) ([]Row, error) {
		ready, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		leader, err := d.System.(Replicated).Leader(ready)
		if err != nil {
			return nil, err
		}
		// The longer wait of fire lets the system and its client get over the strike before this one.
		f, err := d.fire(ctx, "T11", d.steadyCount(), steadyRate, func() error { return blow(leader) })
		leader.Signal(syscall.SIGCONT)
		return []Row{{"T11", "Worst lateness when the leader " + what + ", ms", aim, []float64{f.max}}}, errors.Join(err, leader.Start())
	}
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
	due := func(i int64) time.Time { return from.at.Add(pileAhead + time.Duration(i)*time.Millisecond%pileSpread) }
	if err := d.fill(ctx, d.pending, newIDs(), from.at.Add(time.Minute+time.Duration(d.pending)*time.Second/fillRate), due); err != nil {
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
		{"T12", d.many() + "bytes of memory per timer on one server", "200", []float64{(after - before) / float64(d.pending)}},
	}, withCost(Row{"T15", d.many() + "schedules per second while filling", "", []float64{rate}}, c)...), err
}

// firesOfMany is T9 with many timers pending.
func (d *driver) firesOfMany(ctx context.Context) ([]Row, error) {
	f, err := d.fireSoon(ctx, "T15", d.steadyCount(), steadyRate)
	return []Row{{"T15", d.many() + "lateness at 1,000 fires per second, p50 / p99, ms", "0.15 / 1.5", []float64{f.p50, f.p99}}}, err
}

// many begins the name of a row for which many timers are pending.
func (d *driver) many() string { return number(float64(d.pending)) + " pending: " }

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
		{"T13", d.many() + "start to first fire after all servers are killed, s", "2", []float64{first.Seconds()}},
	}, nil
}

// rebuild is T14: how long a node that has lost its disk takes from its start until all replicas are in sync.
func (d *driver) rebuild(ctx context.Context) ([]Row, error) {
	c := d.System.(*carillon)
	ctx, cancel := context.WithTimeout(ctx, restartLimit)
	defer cancel()
	inSync := func(s client.ClusterStatus) bool { return s.Ready && len(s.Moves) == 0 && s.CopiesWhole == s.Copies }
	if err := c.awaitStatus(ctx, inSync); err != nil {
		return nil, err
	}
	victim := c.cluster.Nodes[len(c.cluster.Nodes)-1]
	victim.Kill()
	if err := os.RemoveAll(victim.Dir); err != nil {
		return nil, err
	}
	missed := func(s client.ClusterStatus) bool { return s.Ready && s.CopiesWhole <= s.Copies-s.Shards }
	if err := c.awaitStatus(ctx, missed); err != nil {
		return nil, err
	}
	began := time.Now()
	if err := victim.Start(); err != nil {
		return nil, err
	}
	err := c.awaitStatus(ctx, inSync)
	return []Row{{"T14", d.many() + "rebuild of a node that has lost its disk, s", "5", []float64{time.Since(began).Seconds()}}}, err
}
