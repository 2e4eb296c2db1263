package executor

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// model knows which timers a Take must dispatch, from the table alone.
type model struct {
	*bench
	r       *rand.Rand
	epoch   uint64
	leading bool
	serial  int
	// out are the deliveries of this epoch that were not answered.
	out []raftfsm.Token
	// once are the at-most-once timers that were dispatched.
	once map[string]bool
}

// kind makes a timer that is more than plain, mostly not.
func (m *model) kind() *logv1.Extra {
	switch m.r.IntN(12) {
	case 0, 1:
		return &logv1.Extra{AtMostOnce: true}
	case 2:
		return &logv1.Extra{ExpiryMs: m.millis() + m.r.Int64N(300)}
	case 3:
		return &logv1.Extra{Repeat: &logv1.Repeat{TickMs: m.millis() - m.r.Int64N(1500)}}
	case 4:
		return &logv1.Extra{Repeat: &logv1.Repeat{Overlap: overlapAllow, TickMs: m.millis()}}
	case 5:
		return &logv1.Extra{AtMostOnce: true, ExpiryMs: m.millis() + m.r.Int64N(300)}
	}
	return nil
}

func TestModel(t *testing.T) {
	t.Parallel()
	for i := range 4 {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			m := &model{bench: newBench(t), r: seeded(t), once: map[string]bool{}}
			m.epoch, m.leading = 1, true
			m.lead(1)
			for step := range 800 {
				name := m.step()
				m.settle()
				if err := m.check(); err != nil {
					t.Fatalf("step %d (%s): %v", step, name, err)
				}
			}
			if m.exec.Stats().Fired == 0 {
				t.Fatal("nothing was ever dispatched")
			}
		})
	}
}

func (m *model) anyID() string {
	if len(m.table.ids) == 0 {
		return ""
	}
	live := make([]string, 0, len(m.table.ids))
	for _, r := range m.table.slots {
		if r != nil {
			live = append(live, r.ID)
		}
	}
	return live[m.r.IntN(len(live))]
}

// due is a time around now: mostly soon, at times past, long past, far or the same as others.
func (m *model) due() int64 {
	switch m.r.IntN(8) {
	case 0:
		return m.millis() - m.r.Int64N(100_000)
	case 1:
		return m.millis() + m.r.Int64N(100_000_000)
	case 2:
		return m.r.Int64N(10)
	}
	return m.millis() + m.r.Int64N(50)
}

func (m *model) step() string {
	switch k := m.r.IntN(100); {
	case k < 30:
		for range 1 + m.r.IntN(20) {
			m.serial++
			m.table.scheduleWith(fmt.Sprint(m.serial), fmt.Sprint(m.r.IntN(3)), m.due(), 100+m.r.Int64N(400), m.millis(), m.kind())
		}
		return "schedule"
	case k < 55:
		m.take()
		return "take"
	case k < 70:
		m.pass(time.Duration(m.r.Int64N(80)) * time.Millisecond)
		return "pass"
	case k < 80:
		m.answer()
		return "answer"
	case k < 84:
		m.table.remove(m.anyID(), 0)
		return "cancel"
	case k < 88:
		if id := m.anyID(); id != "" {
			m.table.reschedule(id, m.due())
		}
		return "reschedule"
	case k < 91:
		m.table.hold(m.anyID())
		return "hold"
	case k < 93:
		m.table.release(m.anyID())
		return "release"
	case k < 95:
		m.settleSome()
		return "lapse"
	case k < 96:
		m.table.park(m.anyID(), m.r.IntN(3) > 0)
		return "park"
	case k < 97:
		m.extend()
		return "extend"
	case k < 99:
		m.flip()
		return "flip"
	}
	m.restore()
	return "restore"
}

// asked reports whether the executor waits for a command that it has proposed for the slot, and the queue's capacity it
// takes.
func (m *model) asked(slot uint32) bool {
	s := m.exec.slots.get(slot)
	return s != nil && s.proposed && s.at > m.millis()
}

// eligible are the timers that are due, neither held nor out nor parked, and not waited for.
func (m *model) eligible(queue string) []*raftfsm.Record {
	var rs []*raftfsm.Record
	for slot, r := range m.table.slots {
		s := uint32(slot)
		if r != nil && r.Queue == queue && r.NextDue <= m.millis() && !m.table.held[s] && m.table.handed[s] != r.Revision &&
			!m.table.parked[s] && !m.asked(s) {
			rs = append(rs, r)
		}
	}
	slices.SortFunc(rs, func(a, b *raftfsm.Record) int {
		return cmp.Or(cmp.Compare(a.NextDue, b.NextDue), cmp.Compare(a.Accepted, b.Accepted))
	})
	return rs
}

func (m *model) take() {
	m.settle()
	queue, n := fmt.Sprint(m.r.IntN(3)), 1+m.r.IntN(30)
	var want []string
	capacity := n
	completing := 0
	for _, r := range m.eligible(queue) {
		if !m.leading || capacity <= 0 {
			break
		}
		switch verdict(r, m.millis()) {
		case raftfsm.Ahead:
			completing++
			capacity--
		case raftfsm.Deliver:
			want = append(want, r.ID)
			capacity--
		}
	}
	taken := m.exec.Take(q(queue), n)
	got := taken.Deliveries
	if taken.Count()-len(got) != completing {
		m.t.Fatalf("take %d of queue %s: %d are being completed, want %d", n, queue, taken.Count()-len(got), completing)
	}
	if c := taken.Completion; c != nil {
		c.OnDone(func() { m.completed(c.Collect()) })
	}
	if !slices.Equal(ids(got), want) {
		m.t.Fatalf("take %d of queue %s: got %v, want %v", n, queue, ids(got), want)
	}
	for _, d := range got {
		if d.Record.NextDue > m.millis() || d.DispatchedAt != m.millis() || d.LeaseEnd != m.millis()+d.Record.Retry.Lease {
			m.t.Fatalf("dispatched at %d: %+v", m.millis(), d)
		}
		m.out = append(m.out, d.Token)
	}
}

// completed judges at-most-once timers: each comes once, after it has left the table.
func (m *model) completed(deliveries []Delivery) {
	for _, d := range deliveries {
		if m.once[d.Record.ID] || d.LeaseEnd != 0 || m.table.ids[d.Record.ID] != 0 {
			m.t.Fatalf("an at-most-once timer, dispatched before %t: %+v", m.once[d.Record.ID], d)
		}
		m.once[d.Record.ID] = true
	}
}

// answer acks, nacks or loses the answers of some deliveries, also of former epochs.
func (m *model) answer() {
	for range min(len(m.out), 1+m.r.IntN(10)) {
		i := m.r.IntN(len(m.out))
		token := m.out[i]
		m.out = slices.Delete(m.out, i, i+1)
		switch m.r.IntN(4) {
		case 0:
			m.table.retry(token.ID, token.Revision, m.due())
		case 1, 2:
			m.table.remove(token.ID, token.Revision)
		}
	}
}

// settleSome applies half of what was proposed and loses the rest.
func (m *model) settleSome() {
	for _, call := range m.calls {
		for _, c := range call.cmds {
			r := c.GetRetry()
			if r != nil &&
				(r.TokenEpoch > m.epoch || r.HasDelay || r.Error == "" || !r.Lapsed || r.HandedMs == 0 && m.epoch == 0) {
				m.t.Fatalf("proposed %v under epoch %d", r, m.epoch)
			}
		}
	}
	m.apply(func(settleCall) bool { return m.r.IntN(2) == 0 })
}

// extend moves the ends of some leases.
func (m *model) extend() {
	for _, token := range m.out {
		lease := m.r.Int64N(300)
		s := m.stateOf(token)
		good := s != nil && s.state == stateInFlight && !s.lapsed && s.at > m.millis() && token.Epoch == m.epoch
		end := m.exec.Extend([]raftfsm.Token{token}, []int64{lease})[0]
		if good != (end != 0) || end != 0 && lease > 0 && end != m.millis()+lease {
			m.t.Fatalf("extended %+v by %d to %d, good is %t", token, lease, end, good)
		}
	}
}

// stateOf is what the executor knows of a delivery; nil if it is settled.
func (m *model) stateOf(token raftfsm.Token) *slotState {
	slot, ok := m.table.ids[token.ID]
	if !ok || m.table.slots[slot].Revision != token.Revision || m.table.slots[slot].Attempt != token.Attempt {
		return nil
	}
	return m.exec.slots.get(slot)
}

func (m *model) flip() {
	if m.r.IntN(2) == 0 {
		m.exec.Follow()
		m.leading = false
		if taken := m.exec.Take(q("0"), 1); taken.Count() > 0 {
			m.t.Fatalf("a follower dispatched %+v", taken)
		}
		return
	}
	if m.leading && m.r.IntN(4) == 0 {
		m.exec.Lead(m.epoch) // again, though the table leads on: what it dispatched stays so
		return
	}
	m.epoch++
	m.lead(m.epoch)
	m.leading = true
}

func (m *model) restore() {
	var order []uint32
	for slot, r := range m.table.slots {
		if r != nil && !m.table.parked[uint32(slot)] {
			order = append(order, uint32(slot))
		}
	}
	slices.SortFunc(order, func(a, b uint32) int {
		x, y := m.table.slots[a], m.table.slots[b]
		return cmp.Or(cmp.Compare(x.NextDue, y.NextDue), cmp.Compare(x.Accepted, y.Accepted))
	})
	m.table.restore(order)
}

// When a timer was taken out of the wheel as it was dispatched, flips of the leadership with lost answers stranded one in
// six. So: whatever is lost, each of 1,000 timers is delivered in the end, and nothing but an op took it from the wheel.
func TestFlipsStrandNothing(t *testing.T) {
	t.Parallel()
	m := &model{bench: newBench(t), r: seeded(t), once: map[string]bool{}}
	const timers = 1000
	for i := range timers {
		m.table.schedule(fmt.Sprint(i), fmt.Sprint(i%3), m.millis()+m.r.Int64N(2000), 100+m.r.Int64N(900), m.millis())
	}
	for range 300 {
		m.pass(time.Duration(m.r.Int64N(40)) * time.Millisecond)
		if m.r.IntN(4) == 0 {
			m.flip()
		}
		if m.r.IntN(3) > 0 { // else the turn comes later than the flip
			m.settle()
			m.take()
		}
		if m.r.IntN(5) == 0 {
			m.answer()
		}
		m.settleSome()
	}
	left := m.table.pending()
	if left == 0 || left == timers {
		t.Fatalf("%d of %d timers are left after the flips: the test shows nothing", left, timers)
	}
	m.epoch++
	m.lead(m.epoch)
	for i := range 300 {
		if i == 150 {
			m.pass(48 * time.Hour) // for those that a nack has put far off
		}
		m.settle()
		for queue := range 3 {
			for _, d := range m.exec.Take(q(fmt.Sprint(queue)), 50).Deliveries {
				m.table.remove(d.Record.ID, d.Token.Revision)
			}
		}
		for _, c := range m.settled {
			m.table.retry(c.GetRetry().GetId(), c.GetRetry().GetRevision(), m.millis())
		}
		m.settled, m.calls = nil, nil
		m.pass(20 * time.Millisecond)
	}
	m.settle()
	if n := m.table.pending(); n != 0 {
		t.Fatalf("%d of %d timers are stranded", n, left)
	}
	if err := m.check(); err != nil {
		t.Fatal(err)
	}
}
