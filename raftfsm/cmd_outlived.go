package raftfsm

import logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"

// A schedule that is repeated is prepared anew, so its due time may now lie after its expiry or its end. It must get
// its first answer all the same.

// outlivedLevel is the feature level from which it does.
const outlivedLevel = 4

// outlived says that a prepared schedule has no due time before its expiry or its end.
func outlived(m *logv1.Schedule) bool {
	expiry, r := m.Extra.GetExpiryMs(), m.Extra.GetRepeat()
	return m.First || expiry != 0 && expiry <= m.DueMs || r.GetHasEnd() && r.EndMs < r.TickMs
}

// refuseSchedule is validSchedule for a schedule that may be a repetition. If it returns nil for one that is outlived,
// the answer is remembered.
func (s *state) refuseSchedule(c *command, m *logv1.Schedule) *Result {
	refused := s.validSchedule(c, m)
	if refused != nil && s.level >= outlivedLevel && outlived(m) && len(c.requestID) > 0 {
		if _, ok := s.findRequest(c.requestKey()); ok {
			return nil
		}
	}
	return refused
}

// mayBeRepeated says that Apply may remember a schedule. Until the first entry of the epoch is applied, the table
// cannot tell.
func (l *leader) mayBeRepeated(m *logv1.Schedule) bool {
	c := command{message: m, namespace: space(m.Namespace), id: m.Id, requestID: m.RequestId}
	behind := l.epoch != l.s.epoch
	return l.s.level >= outlivedLevel && len(m.RequestId) > 0 && m.Apply == nil && (behind || l.s.remembers(&c))
}
