package model

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

const (
	// parentPrefix begins the ID of each parent, childMark separates it from the run in the ID of a child.
	parentPrefix = "{parent}/"
	childMark    = "@"
	maxParents   = 2
	// childGrace is how long the run allows between the cluster's judging a child's lateness and its delivery.
	childGrace = 5 * second
)

// parent is a recurring timer with the overlap policy allow. Each run becomes a child, a timer of its own, whether or not a
// consumer asks. Children appear between steps, so no step changes them: the run only checks which there are, and answers each at once.
type parent struct {
	settings
	// first is a run that is certainly not before the parent's first.
	first     millis
	delivered map[millis]bool
	// imported is when the parent was last imported. Its children of before came along as plain timers, without a bound on lateness.
	imported millis
	// asTimer stands for the parent in the rules of health.go, since its children count for it. It is nil after an import:
	// the run cannot tell the children that came along from those that count.
	asTimer *timer
}

func isFamily(id string) bool { return strings.HasPrefix(id, parentPrefix) }

func scheduleParent(ctx context.Context, r *run, t *tenant) error {
	if len(t.parents) == maxParents || t.maxTimers != 0 {
		return nil
	}
	id := fmt.Sprint(parentPrefix, len(t.parents))
	p := &parent{delivered: map[millis]bool{}}
	p.settings = settings{queue: pick(r, queueNames...), payload: r.newName("payload"), rule: r.drawRule()}
	if r.has("runs") {
		p.keepRuns = 100
	}
	if r.has("notices") {
		p.notify = noticeQueue
	}
	p.rule.overlap = carillonv1.Overlap_OVERLAP_ALLOW
	if p.rule.misfire == carillonv1.Misfire_MISFIRE_ALL {
		p.rule.catchUp = 1000
	}
	request := &carillonv1.ScheduleRequest{Timer: t.protoTimer(id, p.settings), RequestId: r.newName("request")}
	_, at, err := call(ctx, r, carillonv1.TimersClient.Schedule, request)
	if err != nil {
		return err
	}
	p.first = p.rule.next(at.to, t.holidays)
	p.asTimer = newTimer(id, t.withDefaults(p.settings), noInterval)
	t.beginHealth(p.asTimer, at)
	t.parents[id] = p
	return nil
}

// childOf checks that an ID is that of a run which a parent has had.
func (t *tenant) childOf(id string, at millis) (*parent, millis, error) {
	parentID, suffix, _ := strings.Cut(id, childMark)
	p := t.parents[parentID]
	run, err := strconv.ParseInt(suffix, 10, 64)
	switch {
	case p == nil || err != nil || p.rule.gridPoint(run) != run:
		return nil, 0, fmt.Errorf("%s is no run of a recurring timer", id)
	case run > at:
		return nil, 0, fmt.Errorf("%s is there at %s, before its time", id, show(at))
	case p.rule.skipHolidays && t.holidays.forbids(run):
		return nil, 0, fmt.Errorf("%s is a run on a holiday", id)
	case p.delivered[run]:
		return nil, 0, fmt.Errorf("%s is there again after its ack", id)
	}
	return p, run, nil
}

// receiveChild checks the delivery of a child.
func (t *tenant) receiveChild(d *carillonv1.Delivery) error {
	dispatchedAt := instantOf(d.HandedOut)
	p, run, err := t.childOf(d.Id, dispatchedAt)
	if err != nil {
		return err
	}
	if p.rule.maxLate != 0 && run > p.imported && dispatchedAt-run > p.rule.maxLate+childGrace {
		return fmt.Errorf("it is %s late, and its misfire policy allows %s", show(dispatchedAt-run), show(p.rule.maxLate))
	}
	p.delivered[run] = true
	return nil
}

// answerChild acks the delivery of a child, or makes it a dead letter. Either counts for the health of its parent.
func (r *run) answerChild(ctx context.Context, t *tenant, child *carillonv1.Delivery) error {
	parentID, _, _ := strings.Cut(child.Id, childMark)
	tm := t.parents[parentID].asTimer
	d := &delivery{id: child.Id, token: child.Token, due: instantOf(child.Due), dispatched: instantOf(child.HandedOut)}
	var nack *carillonv1.Nack
	if tm != nil && r.uses("dead-letters", 0.15) {
		nack = &carillonv1.Nack{Token: d.token, Dead: true, Error: d.note()}
	}
	_, at, err := r.sendAnswer(ctx, d, nack)
	switch {
	case err != nil || tm == nil:
	case nack == nil:
		t.succeed(tm, d.ending(tm, runSucceeded, d.note(), at))
	default:
		t.fail(tm, d.ending(tm, runFailed, nack.Error, at), noInterval, true)
	}
	return err
}

// compareFamilies checks that each child is a run, and that no run is missing which the misfire policy keeps.
func (t *tenant) compareFamilies(listed map[string]*carillonv1.TimerStatus, at millis) error {
	for id, status := range listed {
		if isFamily(id) && !isNotice(status) && t.parents[id] == nil {
			if _, _, err := t.childOf(id, at); err != nil {
				return err
			}
		}
	}
	for id, p := range t.parents {
		if listed[id] == nil {
			return fmt.Errorf("%s is gone", id)
		}
		if p.rule.misfire != carillonv1.Misfire_MISFIRE_ALL || p.rule.maxLate != 0 {
			continue
		}
		for run := p.first; run < instantOf(listed[id].NextDue); run = p.rule.next(run, t.formerHolidays) {
			child := fmt.Sprint(id, childMark, run)
			excused := p.rule.skipHolidays && t.formerHolidays.has(run)
			if !excused && !p.delivered[run] && listed[child] == nil {
				return fmt.Errorf("%s has passed its run at %s, and %s is not there", id, show(run), child)
			}
		}
	}
	return nil
}

// compareParents checks that the health and the history of each parent are those of its children.
func (r *run) compareParents(ctx context.Context, t *tenant, listed map[string]*carillonv1.TimerStatus, at millis) error {
	for id, p := range t.parents {
		if p.asTimer == nil {
			continue
		}
		if err := p.asTimer.compareHealth(listed[id], at); err != nil {
			return fmt.Errorf("%s: %w; but the cluster has %s", id, err, compact(listed[id]))
		}
		if err := r.compareHistory(ctx, t, p.asTimer, listed[id]); err != nil {
			return err
		}
	}
	return nil
}
