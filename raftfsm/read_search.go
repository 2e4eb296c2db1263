package raftfsm

import (
	"slices"
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/errorgroup"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// Numbers of the fields of logv1.Extra, Dead and Finished that a list reads without decoding the message.
const (
	extraDeadField    = 15
	extraReceiptField = 18

	deadIDField = 1
	deadAtField = 3

	finishedStateField = 3
	finishedQueueField = 9
)

// maxErrorScan is MaxScan for a list that holds the lock while it reads errors, each of which may have 1 KiB.
const maxErrorScan = 500

// readsErrors reports whether a query looks into the last error of each dead letter.
func (q ListQuery) readsErrors() bool {
	return q.Dead && (q.Filter.GetSearch() != "" || q.Filter.GetErrorGroup() != "")
}

// search is a text to look for, in lower case. The empty one finds everything.
type search string

func newSearch(q *logv1.Filter) search { return search(strings.ToLower(q.GetSearch())) }

func (s search) finds(text string) bool {
	return s == "" || strings.Contains(strings.ToLower(text), string(s))
}

// letterFilter is filter for dead letters, whose timers' IDs must have a prefix.
func (rd *reader) letterFilter(q *logv1.Filter, prefix string) func(slot uint32, r *record) bool {
	fits, search := rd.filter(q), newSearch(q)
	return func(slot uint32, r *record) bool {
		if !fits(slot, r) {
			return false
		}
		c := rd.s.table.body(r)
		id, _ := c.death()
		return strings.HasPrefix(id, prefix) &&
			(search.finds(id) || search.finds(c.lastError)) &&
			(q.ErrorGroup == "" || errorgroup.Of(c.lastError) == q.ErrorGroup)
	}
}

// finishedFilter is filter for receipts.
func (rd *reader) finishedFilter(q *logv1.Filter) func(slot uint32, r *record) bool {
	if q == nil {
		q = &logv1.Filter{}
	}
	search := newSearch(q)
	return func(_ uint32, r *record) bool {
		c := rd.s.table.body(r)
		if r.nextDue <= rd.s.clock || !inDueRange(q, c.created) || !search.finds(c.id) {
			return false
		}
		state, queue := c.outcome()
		return (q.Queue == "" || queue == q.Queue) && (len(q.States) == 0 || slices.Contains(q.States, state))
	}
}

// death is the ID of a dead letter's timer, which lies in the body, and when that died.
func (c *body) death() (id string, at int64) {
	wire.EachField(wire.MessageField(c.extra, extraDeadField), func(field, value uint64, bytes []byte) {
		switch field {
		case deadIDField:
			id = wire.AsText(bytes)
		case deadAtField:
			at = int64(value)
		}
	})
	return id, at
}

// outcome is the state in which the timer of a receipt ended, and its queue, which lies in the body.
func (c *body) outcome() (state uint32, queue string) {
	wire.EachField(wire.MessageField(c.extra, extraReceiptField), func(field, value uint64, bytes []byte) {
		switch field {
		case finishedStateField:
			state = uint32(value)
		case finishedQueueField:
			queue = wire.AsText(bytes)
		}
	})
	return state, queue
}
