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
// consumer asks. Children appear between steps, so no step changes them: the run only checks which there are, and acks each at once.
type parent struct {
	settings
	// first is a run that is certainly not before the parent's first.
	first     millis
	delivered map[millis]bool
	// imported is when the parent was last imported. Its children of before came along as plain timers, without a bound on lateness.
	imported millis
	// succeeded has the runs that were acked and count for the parent's history.
	succeeded []millis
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
	if run > p.imported {
		p.succeeded = append(p.succeeded, run)
	}
	return nil
}

// compareFamilies checks that each child is a run, and that no run is missing which the misfire policy keeps.
func (t *tenant) compareFamilies(listed map[string]*carillonv1.TimerStatus, at millis) error {
	for id := range listed {
		if isFamily(id) && t.parents[id] == nil {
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

// compareParents checks that the history of each parent has the children that were acked since the last comparison.
func (r *run) compareParents(ctx context.Context, t *tenant) error {
	for id, p := range t.parents {
		if p.keepRuns == 0 || len(p.succeeded) == 0 {
			continue
		}
		response, _, err := ask(ctx, r, carillonv1.TimersClient.ListRuns, &carillonv1.ListRunsRequest{Namespace: t.namespace, Id: id})
		if err != nil {
			return err
		}
		counts := map[millis]int{}
		for _, run := range response.Runs {
			if run.Outcome == runSucceeded {
				counts[instantOf(run.Due)]++
			}
		}
		for _, run := range p.succeeded {
			if pushedOut := len(response.Runs) >= int(p.keepRuns) && counts[run] == 0; counts[run] != 1 && !pushedOut {
				return fmt.Errorf("the run of %s at %s has succeeded once, but the cluster has %s", id, show(run), compact(response))
			}
		}
		p.succeeded = nil
	}
	return nil
}
