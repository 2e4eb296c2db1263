package simulate

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/bubble"
	"github.com/carillon-timers/carillon/jepsen-lite/judge"
	"github.com/carillon-timers/carillon/jepsen-lite/poll"
)

// patience is how long a healed cluster may take for each thing that it must do, in simulated time.
const patience = 90 * time.Second

// Options choose a run.
type Options struct {
	Seed uint64
	// Only names the faults and commands to use. Without it the seed draws them.
	Only []string
	// IgnoreFlushes makes the disks lie, to check the checkers.
	IgnoreFlushes bool
	// Log gets the plan, the faults and the lines of all nodes, from many goroutines.
	Log io.Writer
}

// Result is the verdict on a run.
type Result struct {
	Violations []judge.Violation
	// History is what the clients saw, and the faults.
	History []judge.Event
	// Reached counts how often the run took each rare path.
	Reached map[string]int
	// Simulated is how long the run took inside its bubble.
	Simulated time.Duration
}

// run is a run under way.
type run struct {
	*plan
	load
	options Options
	world   *bubble.World
	cluster *bubble.Cluster // after the start, only the operator changes it
	admin   *client.Client
	history *judge.History
	watch   *watch
	// unlucky is the only machine whose disk or clock goes wrong.
	unlucky *machine
	// supervise starts a machine, and keeps it running.
	supervise func(*machine)
	// splitting keeps damage away. A majority founds a new shard, so until the others have caught up, it has no replica
	// to spare.
	splitting atomic.Bool

	mu sync.Mutex
	// What follows is guarded by mu.
	machines   []*machine
	hashes     bubble.Hashes
	silences   []silence
	violations []judge.Violation
	reached    map[string]int
}

// Run simulates one seed. It must be called in a bubble of testing/synctest.
func Run(ctx context.Context, o Options) (Result, error) {
	p, err := drawPlan(o.Seed, o.Only)
	if err != nil {
		return Result{}, err
	}
	fmt.Fprintln(o.Log, p)
	sleep(ctx, time.Until(p.begins))
	r := &run{plan: p, options: o, history: &judge.History{}, hashes: bubble.Hashes{}, reached: map[string]int{}}
	r.world, r.watch = bubble.NewWorld(o.Seed, o.Log, slog.LevelDebug), newWatch(r)

	running, stop := context.WithCancel(ctx)
	var supervisors sync.WaitGroup
	r.supervise = func(m *machine) { supervisors.Go(func() { m.supervise(running) }) }
	if r.check("the cluster forms", r.form(running)) {
		r.play(running)
	}
	simulated := time.Since(p.begins)
	stop()
	supervisors.Wait()
	r.cluster.Close()

	r.judgeHistory()
	return Result{Violations: r.violations, History: r.history.Events(), Reached: r.reached, Simulated: simulated}, nil
}

// form starts the nodes, and waits until all replicas are in sync.
func (r *run) form(ctx context.Context) error {
	d := newDice(r.seed, 4)
	r.cluster = r.world.NewCluster(r.nodes, r.shards, func(n *bubble.Node) { r.configure(n, d) })
	for _, n := range r.cluster.Nodes {
		r.adopt(n)
	}
	r.unlucky = oneOf(d, r.members()...)
	r.admin = r.dial(ctx, "", r.cluster.Addrs())
	return r.awaitHealth(ctx)
}

func (r *run) addMachine() *machine { return r.adopt(r.cluster.Add()) }

// adopt wires a planned node, and starts it.
func (r *run) adopt(n *bubble.Node) *machine {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := &machine{Node: n, run: r, dice: newDice(r.seed, 100+len(r.machines))}
	m.behind = m.dice.between(0, r.skew).Truncate(time.Millisecond)
	n.SetClock(-m.behind)
	n.OnLog = func(line string) { r.watch.read(m, line) }
	if r.options.IgnoreFlushes {
		n.Disk.IgnoreFlushes()
		m.forgetsFlushes = true // the other checks must find it
	}
	for _, host := range append(hostsOf(r.machines), bubble.ClientHost, bubble.WebhookHost) {
		r.world.Net.Delay(n.Host, host, m.dice.between(r.latency/4, r.latency))
	}
	r.machines = append(r.machines, m)
	r.supervise(m)
	return m
}

func (r *run) allMachines() []*machine {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.machines)
}

// members are the machines that are not gone.
func (r *run) members() []*machine {
	return slices.DeleteFunc(r.allMachines(), func(m *machine) bool { return m.current().gone })
}

func (r *run) machine(name string) *machine {
	machines := r.allMachines()
	return machines[slices.IndexFunc(machines, func(m *machine) bool { return m.Name == name })]
}

// play has the load, the faults and the commands go on together. It then heals everything, and requires progress.
func (r *run) play(ctx context.Context) {
	attacking, endAttacks := context.WithCancel(ctx)
	operating, endOperating := context.WithCancel(ctx)
	defer endOperating()
	r.startLoad(ctx, attacking)
	defer r.stopWorking()
	var attacks, operator sync.WaitGroup
	for i, s := range r.strikes {
		attacks.Go(func() { r.strike(attacking, s, newDice(r.seed, 200+i)) })
	}
	operator.Go(func() { r.operate(operating) })
	sleep(ctx, r.length)
	endAttacks()
	attacks.Wait()
	r.heal()

	defer time.AfterFunc(patience, endOperating).Stop()
	operator.Wait()
	healthy := r.check("progress after healing", r.awaitHealth(ctx))
	r.callers.Wait()
	if healthy {
		r.drain(ctx)
		r.check("replicas agree", r.awaitAgreement(ctx))
	}
}

func (r *run) strike(ctx context.Context, s strike, d dice) {
	if special := r.plain.Special; special != nil && s == r.strikes[0] { // one goroutine alone may aim
		r.callers.Go(func() { r.aimAtStrikes(ctx) })
	}
	if !sleep(ctx, s.at) || len(r.members()) == 0 {
		return
	}
	a := &attack{run: r, dice: d, ctx: ctx, lasts: s.lasts, step: s.step, victim: oneOf(d, r.members()...)}
	switch leaders := r.watch.leaders(); {
	case s.fault.damages:
		a.victim = r.unlucky
	case r.calm && d.chance(0.8): // only a fault of a shard's leader can make timers late
		a.victim = leaders[0]
	case d.chance(0.7) && len(leaders) > 0:
		a.victim = oneOf(d, leaders...)
	}
	if r.calm {
		r.note(judge.Strike, fmt.Sprintf("%s %s", s.fault.name, a.victim.Name))
	}
	ends := time.Now().Add(s.lasts)
	s.fault.do(a)
	if sleep(ctx, time.Until(ends)+time.Second) {
		r.compareHashes(ctx)
	}
}

// aimAtStrikes has at-most-once timers fall due at each fault.
func (r *run) aimAtStrikes(ctx context.Context) {
	began := time.Now()
	for _, s := range r.strikes {
		if at := began.Add(s.at); sleep(ctx, time.Until(at)-time.Second/2) {
			r.plain.Special.Aim(at)
		}
	}
}

func (r *run) operate(ctx context.Context) {
	o, began := &operator{run: r, dice: newDice(r.seed, 5), ctx: ctx}, time.Now()
	for _, s := range r.commands {
		sleep(ctx, time.Until(began.Add(s.at)))
		if !r.check("the operator's "+s.command.name+" ends", s.command.do(o)) {
			return
		}
	}
}

func (r *run) heal() {
	r.say("heal everything")
	r.watch.clearTraps()
	r.world.Net.HealAll()
	for _, m := range r.allMachines() {
		m.heal()
	}
}

// awaitHealth waits until all nodes are ready, and all replicas are in sync and where they belong.
func (r *run) awaitHealth(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return poller.Retry(ctx, func() error {
		for _, m := range r.members() {
			if err := m.Ready(ctx); err != nil {
				return err
			}
		}
		s, err := r.admin.Status(ctx)
		if err == nil && (!s.Ready || len(s.Moves) > 0 || s.Copies == 0 || s.CopiesWhole != s.Copies) {
			return fmt.Errorf("not all replicas are in sync: %+v", s)
		}
		return err
	})
}

// poller repeats a check until its context ends.
var poller = poll.Every(250 * time.Millisecond)

// sleep waits, and reports whether the context still lasts.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
