package model

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// operation is a call of a race with its answer. It has taken effect at one instant between its start and its end.
type operation struct {
	text       string
	start, end time.Time
	// optional is true if it may not have happened at all.
	optional bool
	// disturbed is true if a fault had struck by its end.
	disturbed bool
	rule      callRule
}

// at includes the millisecond by which the cluster rounds up.
func (o *operation) at() interval {
	return interval{from: o.start.UnixMilli(), to: o.end.UnixMilli() + 1}
}

// precedes reports whether an operation had ended when another began. The two instants may be the same, since computing
// takes no time in a bubble; but each message does.
func (o *operation) precedes(other *operation) bool { return !o.end.After(other.start) }

// search looks for a serial order of operations, depth first.
type search struct {
	newLeader bool
	// failed has the operations that were left, with the state of the model, wherever the search has had to turn back.
	failed map[string]bool
	// longest is the longest order that the model allows, and after the state that it leads to.
	longest []*operation
	after   contested
}

// findOrder fails unless the model gives all answers in some order in which no operation comes after one that it precedes.
func (c *contest) findOrder() error {
	s := &search{newLeader: c.newLeader, failed: map[string]bool{}}
	if s.extend(nil, c.operations, contested{}) {
		return nil
	}
	var numbers []int
	for _, o := range s.longest {
		numbers = append(numbers, slices.Index(c.operations, o))
	}
	return fmt.Errorf("no order of the calls explains their answers; the longest is %v, after which the timer is %v", numbers, &s.after)
}

// extend reports whether the operations that are left can follow an order, which has led to a state.
func (s *search) extend(order, left []*operation, m contested) bool {
	if !slices.ContainsFunc(left, func(o *operation) bool { return !o.optional }) {
		return true
	}
	if len(order) > len(s.longest) {
		s.longest, s.after = slices.Clone(order), m
	}
	key := fmt.Sprint(left, m.key()) // the operations count by their addresses
	if s.failed[key] {
		return false
	}
	for i, o := range left {
		if slices.ContainsFunc(left, func(other *operation) bool { return other != o && other.precedes(o) }) {
			continue
		}
		next := m
		if s.newLeader && m.live() && m.due.from <= now()+failoverMargin {
			next.mayHaveBegun = true // it has been due by the end of the race
		}
		if o.rule(&next, o) && s.extend(append(order, o), slices.Delete(slices.Clone(left), i, i+1), next) {
			return true
		}
	}
	s.failed[key] = true
	return false
}

func (m *contested) String() string {
	return fmt.Sprintf("%v, at revision %d or later", &m.timer, m.revision.from)
}

// key has all of the state that a rule looks at.
func (m *contested) key() string {
	return fmt.Sprint(&m.timer, m.payload, m.due, m.delivery, m.hadJob, m.revision, m.mayHaveBegun, m.cancelSaid)
}

// listOperations numbers them as findOrder does.
func listOperations(operations []*operation) string {
	const layout = "15:04:05.000000"
	var lines []string
	for i, o := range operations {
		lines = append(lines, fmt.Sprintf("%4d  %s to %s  %s", i, o.start.UTC().Format(layout), o.end.UTC().Format(layout), o.text))
	}
	return strings.Join(lines, "\n")
}
