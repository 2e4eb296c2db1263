package transport

import (
	"errors"
	"slices"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
)

// A schedule that was accepted may be repeated after its expiry or its end. It must get its first answer, which only its
// shard remembers. So a schedule with a request ID that is only too late goes to the shard all the same. If the shard does not
// remember it, the shard refuses it, and the client gets the error that this node has found.

// longestRetention is the longest time for which a shard can be set to remember a request.
const longestRetention = 366 * 24 * time.Hour

// lateSchedules has the error of each schedule of a call that was sent on although it is too late.
type lateSchedules map[*carillonv1.ScheduleRequest]error

// command is scheduleCommand that lets a late schedule pass if it may be a repetition.
func (late *lateSchedules) command(r *carillonv1.ScheduleRequest, l limits) (*raftfsm.Command, error) {
	cmd, err := scheduleCommand(r, l)
	if err == nil || !mayBeLate(err) || r.RequestId == "" || checkSchedule(r) != nil {
		return cmd, err
	}
	l = l.in(r.Timer.Namespace)
	l.now = l.now.Add(-longestRetention)
	cmd, earlierErr := readSchedule(r, l)
	if earlierErr != nil || raftfsm.MayAnswer(cmd) { // a touch or an apply may be answered without the shard's checks
		return nil, err
	}
	if *late == nil {
		*late = lateSchedules{}
	}
	(*late)[r] = err
	return cmd, nil
}

// mayBeLate says that an error is about a field which the passing of time can make invalid.
func mayBeLate(err error) bool {
	wrong, ok := errors.AsType[*shard.InvalidError](err)
	return ok && slices.Contains([]string{"expiry", "end", "delay"}, wrong.Field)
}

// explain replaces the shard's refusal of a late schedule with this node's, which names the value.
func (late lateSchedules) explain(r *carillonv1.ScheduleRequest, err error) error {
	if late[r] != nil && isInvalid(err) {
		return late[r]
	}
	return err
}

// explainBatch is explain for the outcomes of a batch, and for the error of one that is atomic.
func (late lateSchedules) explainBatch(items []*carillonv1.ScheduleRequest, outcomes []Outcome, err error) error {
	if len(late) == 0 {
		return err
	}
	for i, item := range items {
		if late[item] != nil && isInvalid(err) {
			return atItem(i, late[item])
		}
		if i < len(outcomes) {
			outcomes[i].Err = late.explain(item, outcomes[i].Err)
		}
	}
	return err
}

func isInvalid(err error) bool {
	return err != nil && failureOf(err).Reason == carillonv1.ReasonInvalid
}
