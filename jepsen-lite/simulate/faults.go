package simulate

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/bubble"
	"github.com/carillon-timers/carillon/shard/raftlib"
)

// fault is one way to hurt a cluster.
type fault struct {
	name string
	// do hurts the cluster. What it leaves behind ends by itself, or when the run heals everything.
	do func(*attack)
	// weight makes a fault rarer than others, from 0 to 1.
	weight float64
	// alone says that it suits a cluster of one node, and calm that it suits a calm run.
	alone, calm bool
	// damages is true if a disk loses what was flushed. Such faults all hit the same node, so a majority stays whole.
	damages bool
}

var faults = []fault{
	{name: "stop", do: stop, weight: 0.6, alone: true, calm: true},
	{name: "kill", do: kill, weight: 1, alone: true, calm: true},
	{name: "freeze", do: freeze, weight: 0.6, calm: true},
	{name: "crash-at-step", do: crashAtStep, weight: 1, alone: true},

	{name: "power", do: cutPower, weight: 1, alone: true, calm: true},
	{name: "power-all", do: cutAllPower, weight: 1, alone: true},
	{name: "power-at-file", do: cutPowerAtFile, weight: 1, alone: true},
	{name: "kill-then-power", do: killThenCutPower, weight: 0.6, alone: true},

	{name: "isolate", do: isolate, weight: 0.8, calm: true},
	{name: "cut-pair", do: cutPair, weight: 0.5},
	{name: "cut-one-way", do: cutOneWay, weight: 0.5},
	{name: "reset", do: reset, weight: 0.5},
	{name: "refuse", do: refuse, weight: 0.5},
	{name: "slow-network", do: slowNetwork, weight: 0.5},
	{name: "wall", do: wall, weight: 0.4, calm: true},
	{name: "clock", do: setClock, weight: 0.5},

	{name: "slow-disk", do: slowDisk, weight: 0.5, alone: true},
	{name: "hung-disk", do: hangDisk, weight: 0.4, alone: true},
	{name: "full-disk", do: fillDisk, weight: 0.3, alone: true},
	{name: "failed-flush", do: failFlush, weight: 0.4, damages: true},
	{name: "flipped-bit", do: flipBit, weight: 0.6, damages: true},
	{name: "empty-disk", do: emptyDisk, weight: 0.6, damages: true},
	{name: "old-disk", do: putBackOldDisk, weight: 0.3, damages: true},
}

// faultNamed is nil for an unknown name.
func faultNamed(name string) *fault {
	if i := slices.IndexFunc(faults, func(f fault) bool { return f.name == name }); i >= 0 {
		return &faults[i]
	}
	return nil
}

// attack is a strike under way, on a goroutine of its own.
type attack struct {
	*run
	dice
	// ctx ends when the run heals.
	ctx    context.Context
	lasts  time.Duration
	step   string
	victim *machine
}

func (a *attack) wait() { sleep(a.ctx, a.lasts) }

// others are the machines beside the victim.
func (a *attack) others() (others []*machine) {
	for _, m := range a.members() {
		if m != a.victim {
			others = append(others, m)
		}
	}
	return others
}

func stop(a *attack)     { a.victim.stop(a.lasts) }
func kill(a *attack)     { a.victim.kill(a.lasts) }
func cutPower(a *attack) { a.victim.cutPower(a.lasts) }

// cutAllPower brings the nodes back one by one, so that those which had less may elect a leader among themselves.
func cutAllPower(a *attack) {
	for _, m := range a.members() {
		m.cutPower(a.between(0, a.lasts))
	}
}

// killThenCutPower lets a node act on what its killed predecessor has written without a flush.
func killThenCutPower(a *attack) {
	a.victim.kill(0)
	if sleep(a.ctx, a.between(0, time.Second)) {
		a.victim.cutPower(a.lasts)
	}
}

// freeze is as close to SIGSTOP as goroutines come: the node's network and log stand still, but its timers run.
func freeze(a *attack) {
	a.say("freeze %s", a.victim.Name)
	a.victim.change(func(s *state) { s.hangsUntil = time.Now().Add(a.lasts) })
	a.world.Net.Freeze(a.victim.Host)
	a.wait()
	a.world.Net.Thaw(a.victim.Host)
	a.say("thaw %s", a.victim.Name)
}

// steps are parts of log lines that mark moments which chance alone would not hit.
var steps = [][]string{
	{raftlib.LogVoteGranted, raftlib.LogCandidate, "election won", "leadership acquired", "leadership transferred"},
	{"step=spill-", "step=load-", "step=scrub-done", "step=attached"},
	{"step=send-", "step=receive-", raftlib.LogSnapshotInstalled, "replica received a snapshot", raftlib.LogSnapshotTaken},
	{"group reconfigured", "replica placement changed", "replica moved away", "shard split", "node admitted", "has lost its disk"},
}

// crashAtStep waits until any node logs a step. It then ends that node, or the victim.
func crashAtStep(a *attack) {
	marks, skip := oneOf(a.dice, steps...), a.IntN(4)
	switch {
	case a.step != "":
		marks, skip = []string{a.step}, 0
	case a.chance(0.5):
		marks = []string{oneOf(a.dice, marks...)}
	}
	crash, itself := oneOf(a.dice, (*machine).kill, (*machine).cutPower), a.chance(0.8)
	a.watch.setTrap(func(m *machine, line string) (spring func()) {
		for _, mark := range marks {
			if !strings.Contains(line, mark) {
				continue
			}
			if skip--; skip >= 0 {
				return nil
			}
			if !itself {
				m = a.victim
			}
			return func() {
				a.reach(crashedAtStep)
				crash(m, a.lasts)
			}
		}
		return nil
	})
}

// cutFrom cuts the links between the victim and some hosts for a while.
func (a *attack) cutFrom(whom string, cut func(victim, other string), hosts ...string) {
	a.say("cut %s %s", a.victim.Name, whom)
	for _, host := range hosts {
		cut(a.victim.Host, host)
	}
	a.wait()
	for _, host := range hosts {
		a.world.Net.Heal(a.victim.Host, host)
	}
	a.say("end the cut of %s %s", a.victim.Name, whom)
}

func hostsOf(machines []*machine) (hosts []string) {
	for _, m := range machines {
		hosts = append(hosts, m.Host)
	}
	return hosts
}

// isolate leaves a node its clients, so an old leader could still answer them and deliver to them. Its lease forbids that
// after a while, and at once if its connections break.
func isolate(a *attack) {
	whom, cut, leaseEnds := "from the other nodes", a.world.Net.Cut, time.Now().Add(lease)
	if a.chance(0.5) {
		whom, cut, leaseEnds = "from the other nodes, with a reset", a.shutOut, time.Now()
	}
	a.cutFrom(whom, cut, hostsOf(a.others())...)
	a.noteSilence(silence{node: a.victim.Name, from: leaseEnds, until: time.Now()})
}

// wall keeps the clients from a node. Only outside a calm run does it drop the answers in silence, because the node then
// takes up to 13 s to give up its workers, and their timers wait that long.
func wall(a *attack) {
	switch {
	case a.chance(0.5):
		a.cutFrom("from the clients, with a reset", a.shutOut, bubble.ClientHost)
	case a.calm || a.chance(0.5):
		a.cutFrom("from hearing the clients", a.deafen, bubble.ClientHost)
	default:
		a.cutFrom("from the clients", a.world.Net.Cut, bubble.ClientHost)
	}
}

func (a *attack) shutOut(victim, other string) {
	a.world.Net.Break(victim, other)
	a.world.Net.Cut(victim, other)
}

func (a *attack) deafen(victim, other string) { a.world.Net.CutOneWay(other, victim) }

// cutPair often lasts until the run heals, because a detour through the third node takes seconds to find.
func cutPair(a *attack) {
	if a.chance(0.5) {
		a.lasts = a.length
	}
	other := oneOf(a.dice, a.others()...)
	a.cutFrom("from "+other.Name, a.world.Net.Cut, other.Host)
}

func cutOneWay(a *attack) {
	hosts := hostsOf(a.others())
	if a.chance(0.5) {
		a.cutFrom("from sending to the other nodes", a.world.Net.CutOneWay, hosts...)
		return
	}
	a.cutFrom("from hearing the other nodes", a.deafen, hosts...)
}

// reset breaks connections again and again, so that answers get lost and calls are repeated.
func reset(a *attack) {
	hosts := append(hostsOf(a.others()), bubble.ClientHost, bubble.ClientHost)
	for end := time.Now().Add(a.lasts); ; {
		host := oneOf(a.dice, hosts...)
		a.say("reset the connections between %s and %s", a.victim.Name, host)
		a.world.Net.Break(a.victim.Host, host)
		if time.Now().After(end) || !sleep(a.ctx, a.between(0, 500*time.Millisecond)) {
			return
		}
	}
}

// refuse makes a living node look like a dead process, so the others elect at once.
func refuse(a *attack) {
	a.say("reset and refuse all connections of %s", a.victim.Name)
	a.world.Net.Part(a.victim.Host)
	a.wait()
	a.world.Net.Rejoin(a.victim.Host)
	a.say("accept the connections of %s", a.victim.Name)
}

func slowNetwork(a *attack) {
	delay, loss := a.between(10*time.Millisecond, 400*time.Millisecond), a.Float64()
	a.say("delay the links of %s by %v, and lose %.0f%% of its datagrams", a.victim.Name, delay, 100*loss)
	hosts := hostsOf(a.others())
	for _, host := range hosts {
		a.world.Net.Delay(a.victim.Host, host, delay)
		a.world.Net.Lose(a.victim.Host, host, loss)
	}
	a.wait()
	for _, host := range hosts {
		a.world.Net.Delay(a.victim.Host, host, a.latency)
		a.world.Net.Lose(a.victim.Host, host, 0)
	}
	a.say("the links of %s are fast again", a.victim.Name)
}

// setClock hits only the unlucky node, because a majority of wrong clocks is right. The node may also start with that clock.
func setClock(a *attack) {
	offset := oneOf(a.dice, time.Second, -time.Second, time.Hour, -time.Hour, 72*365*24*time.Hour)
	a.say("set the clock of %s off by %v", a.unlucky.Name, offset)
	a.unlucky.SetClock(offset)
	if a.chance(0.3) {
		a.unlucky.kill(0)
	}
	a.wait()
	a.unlucky.SetClock(0)
	a.say("set the clock of %s right", a.unlucky.Name)
}
