package executor

import (
	"math"

	"github.com/carillon-timers/carillon/raftfsm"
)

// slotState is what the executor knows of a slot that has come out of the wheel under the present epoch. The zero value
// is a slot that has not.
type slotState struct {
	// revision and accepted are those of the timer's Ref.
	revision, accepted uint64
	// at is, for a ready or locked slot, the tick at which it leaves the wheel again; for one in flight, the end of the
	// lease.
	at int64
	// record is what was dispatched (stateInFlight).
	record *raftfsm.Record
	// list is where the slot waits (stateReady).
	list *readyList
	// serialOrAge is the serial of its entry there (stateReady), or how long before at it was dispatched, in milliseconds
	// (stateInFlight). With two fields, a page of states would take 28% more memory.
	serialOrAge uint32
	state       stateKind
	// lapsed: its lease is over, and its Retry was proposed (stateInFlight). proposed: another command was, and until
	// at it is left alone (stateLocked).
	lapsed, proposed bool
}

// newSlotState is the state of the timer of a Ref.
func newSlotState(ref raftfsm.Ref, state stateKind, at int64) slotState {
	return slotState{revision: ref.Revision, accepted: ref.Accepted, at: at, state: state}
}

// ref names the timer that the state of a slot is about.
func (s *slotState) ref(slot uint32) raftfsm.Ref {
	return raftfsm.Ref{Slot: slot, Revision: s.revision, Accepted: s.accepted}
}

// dispatchedAt is when the slot was dispatched, Unix milliseconds (stateInFlight).
func (s *slotState) dispatchedAt() int64 { return s.at - int64(s.serialOrAge) }

// leaseLeft is how many milliseconds of the lease are left at an instant (stateInFlight).
func (s *slotState) leaseLeft(now int64) int64 {
	if s.lapsed {
		return 0
	}
	return max(0, s.at-now)
}

// moveEnd moves the end of the lease (stateInFlight).
func (s *slotState) moveEnd(at int64) {
	s.serialOrAge = uint32(min(max(0, at-s.dispatchedAt()), math.MaxUint32))
	s.at = at
}

type stateKind uint8

const (
	// stateNone: the wheel holds the slot at the time at which it falls due.
	stateNone stateKind = iota
	// stateReady: in one ready list.
	stateReady
	// stateInFlight: dispatched, its lease not settled.
	stateInFlight
	// stateLocked: due, but the table refused to dispatch it, or another verdict has a command proposed: one that would
	// settle it is on its way.
	stateLocked
	stateKinds
)

const (
	slotPage = 64
	// sparePages is how many empty pages a table keeps: 3 KiB each.
	sparePages = 64
)

type slotPages struct {
	live  int
	slots [slotPage]slotState
}

// slotTable holds the states that are not none, by slot: a directory of pages that come and go with what they hold.
// Guarded by its Exec's mu, until it is handed to the baton holder as a former epoch's.
type slotTable struct {
	pages []*slotPages
	spare []*slotPages
	count [stateKinds]int
}

// get returns the state of a slot, or nil for none. The pointer is good until the next put or clear.
func (t *slotTable) get(slot uint32) *slotState {
	p := int(slot / slotPage)
	if p >= len(t.pages) || t.pages[p] == nil {
		return nil
	}
	s := &t.pages[p].slots[slot%slotPage]
	if s.state == stateNone {
		return nil
	}
	return s
}

// put sets the state of a slot; s.state is not none.
func (t *slotTable) put(slot uint32, s slotState) {
	p := int(slot / slotPage)
	if p >= len(t.pages) {
		t.pages = append(t.pages, make([]*slotPages, p+1-len(t.pages))...)
	}
	if t.pages[p] == nil {
		if n := len(t.spare); n > 0 {
			t.pages[p], t.spare[n-1], t.spare = t.spare[n-1], nil, t.spare[:n-1]
		} else {
			t.pages[p] = new(slotPages)
		}
	}
	page := t.pages[p]
	old := page.slots[slot%slotPage].state
	if old == stateNone {
		page.live++
	} else {
		t.count[old]--
	}
	t.count[s.state]++
	page.slots[slot%slotPage] = s
}

// clear makes the state of a slot none.
func (t *slotTable) clear(slot uint32) {
	s := t.get(slot)
	if s == nil {
		return
	}
	t.count[s.state]--
	*s = slotState{}
	p := slot / slotPage
	page := t.pages[p]
	page.live--
	if page.live > 0 {
		return
	}
	t.pages[p] = nil
	if len(t.spare) < sparePages {
		t.spare = append(t.spare, page)
	}
}

// len is the number of slots whose state is not none.
func (t *slotTable) len() int {
	return t.count[stateReady] + t.count[stateInFlight] + t.count[stateLocked]
}

// each calls f for all slots in a state; f changes none.
func (t *slotTable) each(state stateKind, f func(slot uint32, s *slotState)) {
	left := t.count[state]
	for p := 0; left > 0; p++ {
		if t.pages[p] == nil {
			continue
		}
		for i := range t.pages[p].slots {
			if s := &t.pages[p].slots[i]; s.state == state {
				f(uint32(p*slotPage+i), s)
				left--
			}
		}
	}
}

// drain moves about limit slots out of the table into buf, beginning at page from; it returns where to go on, and false
// when there are none left.
func (t *slotTable) drain(from, limit int, buf []uint32) (slots []uint32, next int, hasMore bool) {
	for ; from < len(t.pages) && len(buf) < limit; from++ {
		page := t.pages[from]
		if page == nil {
			continue
		}
		for i := range page.slots {
			if page.slots[i].state != stateNone {
				buf = append(buf, uint32(from*slotPage+i))
			}
		}
		t.pages[from] = nil
	}
	return buf, from, from < len(t.pages)
}
