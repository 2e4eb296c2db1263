package raftfsm

import "slices"

// Each notice has a back-off of its own. After an outage of its receiver, "recovered" could therefore arrive before the
// "failing" that it ends, and the last word would be wrong. So a notice names the earlier ones that were pending when it was
// raised, and the leader does not dispatch it ahead of them.
//
// A receiver of webhooks gets them strictly one after the other. The consumers of a queue choose their own concurrency,
// and may take several in one call, so there a notice waits only for one whose attempt has failed.

// awaitedNotice finds an earlier notice that must be delivered before a timer. It is not pending if there is none.
func (s *state) awaitedNotice(r *record) target {
	c := s.table.body(r)
	x := c.more()
	for _, id := range x.GetFollows() {
		earlier := s.find(s.table.namespace(r), id)
		if earlier.pending && !s.table.profiles[earlier.record.profile].parked && (x.Webhook != "" || earlier.record.attempt > 0) {
			return earlier
		}
	}
	return target{}
}

// waitsForNotice says that the timer in a slot is not to be dispatched yet, and has it armed again when that may be over.
func (l *leader) waitsForNotice(slot uint32, r *record) bool {
	earlier := l.s.awaitedNotice(r)
	if !earlier.pending {
		return false
	}
	if l.followers == nil {
		l.followers = map[uint32][]uint32{}
	}
	if waiting := l.followers[earlier.slot]; !slices.Contains(waiting, slot) {
		l.followers[earlier.slot] = append(waiting, slot)
	}
	return true
}

// armFollowers is called when the timer in a slot has ended. If this is missed, as at a split, the executor looks at the
// followers again after a lease.
func (l *leader) armFollowers(ended uint32) {
	for _, slot := range l.followers[ended] {
		if r := l.s.table.at(slot); r.where != 0 {
			l.arm(slot, &r)
		}
	}
	delete(l.followers, ended)
}

// noticeWaitReason says that a timer waits for an earlier notice; empty if it does not.
func (s *state) noticeWaitReason(r *record) string {
	if earlier := s.awaitedNotice(r); earlier.pending {
		return "the earlier notice " + earlier.id + " must be delivered first"
	}
	return ""
}
