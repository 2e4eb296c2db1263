package simulate

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/bubble"
	"github.com/carillon-timers/carillon/jepsen-lite/simdisk"
)

// superviseEvery is how soon a node is started once it may run again.
const superviseEvery = 50 * time.Millisecond

// machine is a node with its service manager. Faults take the node down, and only supervise starts it.
type machine struct {
	*bubble.Node
	// These are set before sharing. behind is how far the clock is behind without a fault.
	run    *run
	behind time.Duration

	mu sync.Mutex
	// What follows is guarded by mu.
	state
	dice dice
	// started is when the node was started last, and flushEnds when no flush of the log is under way any more.
	started, flushEnds time.Time
	// forgetsFlushes is true if checkFlushes has nothing new to tell.
	forgetsFlushes bool
}

// state is what the faults have done to a machine.
type state struct {
	// downUntil is when the node may start again.
	downUntil time.Time
	// beforeStart is done once, while the node is down.
	beforeStart []func()
	// slowFlush is added to each flush of the log, and none ends before hangsUntil.
	slowFlush  time.Duration
	hangsUntil time.Time
	// traps see each file operation, until they return true. The operation then fails with the error, if there is one.
	traps []func(simdisk.Op) (sprung bool, err error)

	// damaged is true if the disk has lost or changed what was flushed.
	damaged bool
	// mayExit is true if the disk has given errors, for which the node may end by itself.
	mayExit bool
	// leaving says that the operator has removed the node. It must end by itself, and is then gone.
	leaving, gone bool
}

func (m *machine) change(f func(*state)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f(&m.state)
}

func (m *machine) current() state {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state
}

// supervise keeps the node running, until the context ends.
func (m *machine) supervise(ctx context.Context) {
	for {
		m.startIfDue()
		m.checkFlushes()
		if !sleep(ctx, superviseEvery) {
			return
		}
	}
}

func (m *machine) startIfDue() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.Up() || m.gone || time.Now().Before(m.downUntil) {
		return
	}
	if exit := m.Exit(); exit != nil && !m.noteExit(exit) {
		return
	}
	for _, prepare := range m.beforeStart {
		prepare()
	}
	m.beforeStart = nil
	m.Disk.SetHook(m.beforeFileOperation)
	m.run.say("start %s", m.Name)
	m.started = time.Now()
	if err := m.Start(); err != nil {
		m.run.fail("a node starts", "%v", err)
	}
}

// noteExit deals with a node that has ended by itself, and reports whether to start it again. Called with mu held.
func (m *machine) noteExit(exit error) (restart bool) {
	m.downUntil = time.Now().Add(time.Second)
	switch {
	case m.leaving && strings.Contains(exit.Error(), "removed"):
		m.run.reach(removedNodeEnds)
		m.gone = true
	case m.damaged && strings.Contains(exit.Error(), "damaged"):
		m.run.say("%s cannot use its data directory: the operator empties it", m.Name)
		m.Disk = simdisk.New(m.dice.Uint64())
	case m.mayExit:
		m.run.reach(exitAtDiskError)
	default:
		m.run.fail("a node keeps running", "%s has ended by itself: %v", m.Name, exit)
		m.gone = true
	}
	return !m.gone
}

// keepDown must be called before the node is ended. Called with mu held.
func (m *machine) keepDown(d time.Duration) {
	if until := time.Now().Add(d); until.After(m.downUntil) {
		m.downUntil = until
	}
}

// kill is SIGKILL. The node stays down for so long.
func (m *machine) kill(down time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.run.say("kill -9 %s", m.Name)
	m.keepDown(down)
	m.Kill()
}

// cutPower takes the machine's power for so long.
func (m *machine) cutPower(down time.Duration) { m.cutPowerKeeping(m.run.survival, down) }

func (m *machine) cutPowerKeeping(survival float64, down time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.keepDown(down)
	lost := m.CutPower(survival)
	m.run.say("cut the power of %s, which loses %d sectors and %d names", m.Name, lost.Sectors, lost.Names)
	if lost.Sectors > 0 {
		m.run.reach(sectorsLost)
	}
	if lost.Names > 0 {
		m.run.reach(namesLost)
	}
}

// stop is SIGTERM. The node stays down for so long, from now.
func (m *machine) stop(down time.Duration) {
	m.run.say("SIGTERM %s", m.Name)
	m.change(func(*state) { m.keepDown(down) })
	m.Stop()
}

// beforeFileOperation springs the traps, and lets flushes of the log take time. Other operations take none: some hold a
// mutex, and whoever waits for that would stop simulated time.
func (m *machine) beforeFileOperation(op simdisk.Op) error {
	if strings.HasSuffix(op.Path, ".seg") && op.Kind == simdisk.Rename {
		m.run.reach(segmentRotated)
	}
	if err := m.springTraps(op); err != nil {
		return err
	}
	if op.Kind != simdisk.Sync || !strings.Contains(op.Path, "/log/") {
		return nil
	}
	m.mu.Lock()
	takes := m.dice.between(m.run.flush/4, m.run.flush) + m.slowFlush + max(0, time.Until(m.hangsUntil))
	if ends := time.Now().Add(takes); ends.After(m.flushEnds) {
		m.flushEnds = ends
	}
	m.mu.Unlock()
	<-time.After(takes)
	return nil
}

func (m *machine) springTraps(op simdisk.Op) (failure error) {
	m.mu.Lock()
	traps := m.traps
	m.traps = nil
	m.mu.Unlock()
	for _, trap := range traps {
		if sprung, err := trap(op); !sprung {
			m.setTrap(trap)
		} else if err != nil {
			failure = err
		}
	}
	return failure
}

func (m *machine) setTrap(trap func(simdisk.Op) (bool, error)) {
	m.change(func(s *state) { s.traps = append(s.traps, trap) })
}

// heal ends all faults of the machine.
func (m *machine) heal() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.downUntil, m.slowFlush, m.traps = time.Time{}, 0, nil
	m.SetClock(-m.behind)
}
