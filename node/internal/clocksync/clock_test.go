package clocksync

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
)

const testGuard = 500 * time.Millisecond

// machine is a node's clocks in a test: real time passes for all alike, and a wall clock may be wrong.
type machine struct {
	*Clock
	real, asleep time.Duration
	wrong        time.Duration
}

var noon = time.Date(2026, 12, 21, 12, 0, 0, 0, time.UTC)

func newMachine(wrong time.Duration) *machine {
	m := &machine{wrong: wrong}
	m.Clock = NewClock(Sources{
		Monotonic: func() time.Time { return noon.Add(m.real - m.asleep) },
		Wall:      func() time.Time { return noon.Add(m.real + m.wrong) },
		Suspended: func() time.Duration { return m.asleep },
	}, testGuard, slog.New(slog.DiscardHandler))
	return m
}

// off is how far the time that the node goes by is ahead of real time.
func (m *machine) off() time.Duration { return m.Now().Sub(noon.Add(m.real)) }

func (m *machine) reason() string {
	reason, _ := m.Problem()
	return reason
}

// compare asks nodes whose clocks are wrong by so much, with the given round-trip time, and evaluates.
func (m *machine) compare(trip time.Duration, others ...time.Duration) {
	m.Now()
	_, since := m.read()
	for i, wrong := range others {
		m.record(string(rune('a'+i)), roundTrip{sent: since - trip, received: since}, noon.Add(m.real-trip/2+wrong))
	}
	m.evaluate(round{asked: len(others), answered: len(others)})
}

// A clock that was an hour ahead for three seconds made timers fire early, and all delays an hour late.
// Now time goes on as it was.
func TestAClockThatIsSetWrongly(t *testing.T) {
	t.Parallel()
	for _, by := range []time.Duration{time.Hour, -time.Hour, 600 * time.Millisecond, 72 * 365 * 24 * time.Hour} {
		m := newMachine(0)
		m.compare(time.Millisecond, 0, 3*time.Millisecond)
		m.wrong = by
		if m.off() != 0 || !m.Healthy() {
			t.Errorf("set by %v, not compared yet: the node is off by %v, right: %v", by, m.off(), m.Healthy())
		}
		if len(m.stepSeen) != 1 {
			t.Errorf("set by %v: nobody is asked", by)
		}
		m.compare(time.Millisecond, 0, 3*time.Millisecond)
		off := m.off().Abs()
		if off > 3*time.Millisecond || m.Healthy() || m.reason() == "" || (m.ahead-by).Abs() > 3*time.Millisecond {
			t.Errorf("set by %v and compared: the node is off by %v, right: %v, %q, ahead of the median by %v",
				by, off, m.Healthy(), m.reason(), m.ahead)
		}
		if !m.Agrees("a") {
			t.Errorf("set by %v: it does not know that the others are right", by)
		}
		m.wrong = 0
		m.compare(time.Millisecond, 0, 3*time.Millisecond)
		if m.off() != 0 || !m.Healthy() || m.reason() != "" {
			t.Errorf("set right again: the node is off by %v, right: %v, %q", m.off(), m.Healthy(), m.reason())
		}
	}
}

// Suspended machines catch up at once; so does a clock with which no other can be compared, and one
// that was set with all others, as in `dev`.
func TestAClockThatIsFollowed(t *testing.T) {
	t.Parallel()
	m := newMachine(0)
	m.compare(time.Millisecond, 0, 0)
	m.real += time.Hour
	m.asleep = time.Hour
	if m.off() != 0 || !m.Healthy() || len(m.stepSeen) != 0 {
		t.Errorf("after a suspend it is off by %v", m.off())
	}
	m.compare(time.Millisecond, 0, 0)
	if m.off() != 0 || !m.Healthy() {
		t.Errorf("after a suspend and a comparison it is off by %v", m.off())
	}
	m.wrong = time.Minute
	m.compare(time.Millisecond, time.Minute, time.Minute)
	if m.off() != time.Minute || !m.Healthy() {
		t.Errorf("all were set: off by %v, right: %v", m.off(), m.Healthy())
	}
	alone := newMachine(0)
	alone.compare(0)
	alone.wrong = -time.Minute
	alone.compare(0)
	if alone.off() != -time.Minute || !alone.Healthy() {
		t.Errorf("alone: off by %v, right: %v", alone.off(), alone.Healthy())
	}
	old := newMachine(0) // among nodes that do not tell their time
	old.evaluate(round{asked: 2, answered: 2})
	if !old.Healthy() {
		t.Error("it waits for nodes that cannot answer")
	}
}

// A node that starts does not lead before it has compared its clock.
func TestAClockAtTheStart(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		wrong  time.Duration
		others []time.Duration
		right  bool
	}{
		{"right", 0, []time.Duration{time.Millisecond, -time.Millisecond}, true},
		{"a little off", 400 * time.Millisecond, []time.Duration{0, 0}, true},
		{"wrong", time.Hour, []time.Duration{0, 0}, false},
		{"another is wrong", 0, []time.Duration{0, time.Hour}, true},
		{"two, and nobody can tell", 0, []time.Duration{time.Hour}, false},
		{"four, and nobody can tell", 0, []time.Duration{0, time.Hour, time.Hour}, false},
		{"all differ", 0, []time.Duration{time.Hour, -time.Hour}, true},
	} {
		m := newMachine(c.wrong)
		m.evaluate(round{asked: len(c.others), answered: 0})
		if m.Healthy() {
			t.Errorf("%s: it may lead before it has compared", c.name)
		}
		m.compare(time.Millisecond, c.others...)
		if m.Healthy() != c.right {
			t.Errorf("%s: may lead: %v", c.name, m.Healthy())
		}
	}
	m := newMachine(0)
	m.compare(time.Millisecond, 0)
	m.compare(time.Millisecond, time.Hour) // the other one's was set
	if !m.Healthy() {
		t.Error("of two nodes the one that was right gives up as well: nobody leads")
	}
	if reason, off := m.Problem(); off || !strings.Contains(reason, "nobody can tell") {
		t.Errorf("of two nodes the one that was right says %q", reason)
	}
}

// The closest of several comparisons counts, until the other clock is set.
func TestTheClosestComparisonCounts(t *testing.T) {
	t.Parallel()
	m := newMachine(0)
	m.compare(time.Millisecond, 100*time.Millisecond)
	m.real += time.Second
	_, since := m.read()
	slow := roundTrip{sent: since - 400*time.Millisecond, received: since}
	m.record("a", slow, noon.Add(m.real+100*time.Millisecond)) // all of the time was on the way there
	m.evaluate(round{asked: 1, answered: 1})
	if m.ahead != -100*time.Millisecond {
		t.Errorf("a slow answer changed the offset to %v", m.ahead)
	}
	m.compare(400*time.Millisecond, time.Hour)
	if m.ahead != -time.Hour {
		t.Errorf("the other clock was set, the offset is %v", m.ahead)
	}
}

// A skewed node took the others' time to be that of the middle of a round trip. When the question was slow, that was
// ahead of the truth, and the node fired some milliseconds early until it had given its leaderships away.
func TestBorrowedTimeIsNeverAhead(t *testing.T) {
	t.Parallel()
	const trip = 30 * time.Millisecond
	for _, wrong := range []time.Duration{time.Second, -time.Second} {
		for _, wayBack := range []time.Duration{0, trip / 2, trip} {
			m := newMachine(wrong)
			_, since := m.read()
			for _, node := range []string{"a", "b"} {
				m.record(node, roundTrip{sent: since - trip, received: since}, noon.Add(-wayBack))
			}
			m.evaluate(round{asked: 2, answered: 2})
			if off := m.off(); off > 0 || off < -trip {
				t.Errorf("wrong by %v, with answers that took %v: the node is off by %v", wrong, wayBack, off)
			}
		}
	}
}

// A node whose clock is off does not stand for election, unless a group has looked for a leader in vain for long.
func TestAWrongClockStandsLast(t *testing.T) {
	t.Parallel()
	m := newMachine(time.Hour)
	m.compare(time.Millisecond, 0, 0)
	var network peerrpctest.Network
	monitor := New(Config{ElectionTimeout: 500 * time.Millisecond}, Deps{Clock: m.Clock, Peers: network.Node("n1")})
	stands := func() time.Duration {
		began := m.real
		for !monitor.MayStand(7) {
			m.real += 700 * time.Millisecond // as often as Raft tries
		}
		return m.real - began
	}
	for range 2 {
		if took := stands(); took < 3*time.Second || took > 4*time.Second {
			t.Errorf("it stood after %v", took)
		}
		m.real += time.Minute // somebody led
	}
	m.wrong = 0
	m.compare(time.Millisecond, 0, 0)
	if !monitor.MayStand(7) {
		t.Error("its clock is right, and it does not stand")
	}
}
