package simulate

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/bubble"
	"github.com/carillon-timers/carillon/node"
)

// horizon is how far ahead a timer must be due to go to disk.
const horizon = 2 * time.Second

// calmName, before the name of a fault, asks for calm runs.
const calmName = "calm"

// plan is all that a seed decides beforehand.
type plan struct {
	seed uint64
	// begins is the date and time of the run.
	begins        time.Time
	nodes, shards int
	// latency is how long a message takes at most, and flush how long a flush of the log does.
	latency, flush time.Duration
	// survival is the probability that a power cut keeps what was not flushed.
	survival float64
	// skew is how far the clock of a node is behind at most, for the whole run. It stays within the clock guard.
	skew time.Duration

	// length is how long load and faults go on.
	length time.Duration
	// rate is plain timers a second.
	rate int
	// loads are the names of what runs beside the plain timers.
	loads []string
	// A calm run has faults of one kind, one at a time, and a stricter verdict.
	calm     bool
	strikes  []strike
	commands []step
}

// strike is one use of a fault.
type strike struct {
	fault     *fault
	at, lasts time.Duration
	// step is the part of a log line for which a crash waits. Without it the fault draws some.
	step string
}

// step is one use of an operator's command.
type step struct {
	command *command
	at      time.Duration
}

// dice draws from a seed. One goroutine at a time may use it.
type dice struct{ *rand.Rand }

func newDice(seed uint64, stream int) dice { return dice{rand.New(rand.NewPCG(seed, uint64(stream)))} }

func (d dice) chance(probability float64) bool { return d.Float64() < probability }

func (d dice) between(least, most time.Duration) time.Duration {
	return least + time.Duration(d.Int64N(int64(most-least)+1))
}

func oneOf[T any](d dice, choices ...T) T { return choices[d.IntN(len(choices))] }

// drawPlan draws the plan of a seed. With names, it uses these faults and commands and no others.
func drawPlan(seed uint64, only []string) (*plan, error) {
	d := newDice(seed, 0)
	p := &plan{
		seed:     seed,
		begins:   time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC).Add(d.between(0, 365*24*time.Hour)),
		nodes:    oneOf(d, 1, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 5),
		shards:   oneOf(d, 1, 1, 2),
		latency:  oneOf(d, 200*time.Microsecond, time.Millisecond, 5*time.Millisecond),
		flush:    oneOf(d, 200*time.Microsecond, 2*time.Millisecond, 10*time.Millisecond),
		survival: oneOf(d, 0, 0, 0.1, 0.5, 0.5, 0.9),
		length:   d.between(10*time.Second, 20*time.Second).Round(time.Second),
		rate:     oneOf(d, 10, 20, 30),
	}
	switch {
	case slices.Contains(only, calmName):
		f := faultNamed(only[len(only)-1])
		if len(only) != 2 || f == nil || !f.calm {
			return nil, fmt.Errorf("invalid names %q: expected %s and then one fault that suits a calm run, such as kill", only, calmName)
		}
		p.nodes, p.calm = max(p.nodes, 3), true
		p.drawCalmStrikes(d, f)
	case len(only) > 0:
		p.nodes = max(p.nodes, 3)
		if err := p.drawOnly(d, only); err != nil {
			return nil, err
		}
	case p.nodes > 1 && d.chance(0.2):
		p.drawCalm(d)
	default:
		p.drawStorm(d)
	}
	p.drawLoads(d)
	slices.SortFunc(p.strikes, func(a, b strike) int { return int(a.at - b.at) })
	slices.SortFunc(p.commands, func(a, b step) int { return int(a.at - b.at) })
	return p, nil
}

// drawStorm enables a few kinds of fault, which may overlap. A rare pair meets far more often in a small mix.
func (p *plan) drawStorm(d dice) {
	var enabled []*fault
	for want := 1 + d.IntN(4); len(enabled) < want; {
		if f := &faults[d.IntN(len(faults))]; d.chance(f.weight) && (p.nodes > 1 || f.alone) {
			enabled = append(enabled, f)
		}
	}
	p.drawStrikes(d, enabled)
	for range oneOf(d, 0, 0, 1, 1, 2) {
		if c := &commands[d.IntN(len(commands))]; (p.nodes > 1 || c.alone) && !p.has(c.name) {
			p.drawCommand(d, c)
		}
	}
}

// drawCommand often adds a crash in the middle of the command, which chance alone would seldom hit.
func (p *plan) drawCommand(d dice, c *command) {
	at := d.between(time.Second, p.length*2/3)
	p.commands = append(p.commands, step{command: c, at: at})
	if len(c.steps) > 0 && d.chance(0.6) {
		crash := strike{fault: faultNamed("crash-at-step"), at: at, lasts: d.between(0, 3*time.Second), step: oneOf(d, c.steps...)}
		p.strikes = append(p.strikes, crash)
	}
}

func (p *plan) drawStrikes(d dice, enabled []*fault) {
	for i := range 3 + d.IntN(6) {
		longest := oneOf(d, 100*time.Millisecond, time.Second, 3*time.Second, 8*time.Second)
		at := d.between(time.Second, p.length)
		p.strikes = append(p.strikes, strike{fault: enabled[i%len(enabled)], at: at, lasts: min(d.between(0, longest), p.length-at)})
	}
}

func (p *plan) drawOnly(d dice, names []string) error {
	var enabled []*fault
	for _, name := range names {
		f := faultNamed(name)
		c := slices.IndexFunc(commands, func(c command) bool { return c.name == name })
		switch {
		case f != nil:
			enabled = append(enabled, f)
		case c >= 0:
			p.commands = append(p.commands, step{command: &commands[c], at: d.between(time.Second, p.length*2/3)})
		default:
			return fmt.Errorf("invalid fault or command %q: expected one of %s", name, strings.Join(allNames(), ", "))
		}
	}
	if len(enabled) > 0 {
		p.drawStrikes(d, enabled)
	}
	return nil
}

func allNames() (names []string) {
	for _, f := range faults {
		names = append(names, f.name)
	}
	for _, c := range commands {
		names = append(names, c.name)
	}
	return names
}

func (p *plan) drawCalm(d dice) {
	p.calm = true
	if d.chance(0.2) {
		p.loads = []string{noticesLoad} // it kills leaders by itself
		return
	}
	var f *fault
	for f == nil || !f.calm {
		f = &faults[d.IntN(len(faults))]
	}
	p.drawCalmStrikes(d, f)
}

// drawCalmStrikes leaves the cluster the time to recover from each.
func (p *plan) drawCalmStrikes(d dice, f *fault) {
	const recovery = 3 * time.Second
	for at := d.between(time.Second, recovery); at < p.length; {
		lasts := min(d.between(2*time.Second, 7*time.Second), p.length-at)
		p.strikes = append(p.strikes, strike{fault: f, at: at, lasts: lasts})
		at += lasts + recovery
	}
	if f.name == "stop" {
		p.loads = []string{heldLoad}
	}
}

func (p *plan) drawLoads(d dice) {
	if !p.calm && !p.has("clock") && d.chance(0.15) {
		p.skew = 450 * time.Millisecond
		return // the other loads count on one clock
	}
	for _, name := range []string{specialLoad, webhookLoad, guardsLoad, mixLoad} {
		// The stories of the mix count on one clock, and take no refusal for an answer.
		if d.chance(0.4) && !(name == mixLoad && (p.has("clock") || p.has("full-disk"))) {
			p.loads = append(p.loads, name)
		}
	}
}

// has reports whether the plan has a fault, a command or a load.
func (p *plan) has(name string) bool {
	return slices.Contains(p.loads, name) ||
		slices.ContainsFunc(p.strikes, func(s strike) bool { return s.fault.name == name }) ||
		slices.ContainsFunc(p.commands, func(s step) bool { return s.command.name == name })
}

// configure draws the settings of a node.
func (p *plan) configure(n *bubble.Node, d dice) {
	n.Config.SnapshotEntries = oneOf(d, 100, 100, 300, 1000)
	n.Config.AppendEntries = oneOf(d, 0, 0, 4)
	n.Config.FarTimerMemory = oneOf[int64](d, node.FarTimerMemoryNone, 64<<10, node.FarTimerMemoryOff)
	n.Config.TimerMemory = oneOf[int64](d, 1, 16<<10, 256<<10, 0)
	n.Config.EraseWithin = oneOf(d, 30*time.Second, 0)
	n.Config.FarHorizon, n.Config.ScrubEvery = horizon, 5*time.Second
	n.Config.Webhooks.AutoConcurrency = d.chance(0.5)
	n.Simulation.SegmentBytes = oneOf[int64](d, 320<<10, 512<<10) // an entry may have 256 KiB
	n.Simulation.TrailingBytes = oneOf[int64](d, 1<<10, 1<<10, 0)
}

// String is the plan as a person reads it.
func (p *plan) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d: nodes %d, shards %d, messages take up to %v and flushes up to %v\n",
		p.seed, p.nodes, p.shards, p.latency, p.flush)
	fmt.Fprintf(&b, "a power cut keeps %.0f%% of what was not flushed, and clocks differ by up to %v\n", 100*p.survival, p.skew)
	fmt.Fprintf(&b, "%v of %d timers a second, and %v\n", p.length, p.rate, p.loads)
	for _, s := range p.strikes {
		fmt.Fprintf(&b, "  at %6.3fs %s for %.3fs\n", s.at.Seconds(), s.fault.name, s.lasts.Seconds())
	}
	for _, s := range p.commands {
		fmt.Fprintf(&b, "  at %6.3fs the operator's %s\n", s.at.Seconds(), s.command.name)
	}
	return b.String()
}
