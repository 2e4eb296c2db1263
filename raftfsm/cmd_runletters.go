package raftfsm

import (
	"slices"
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// A recurring timer whose runs all fail leaves a dead letter with each run, for ever, until a quota or the memory
// refuses all new timers. So from feature level 4 on each further letter takes the place of the oldest. Dead letters of
// other timers are never dropped.

// MaxRunLetters is how many dead letters a recurring timer keeps.
const MaxRunLetters = 100

// runLettersLevel is the feature level from which they are bounded.
const runLettersLevel = 4

// runSeries names the dead letters of one recurring timer: by their namespace, and the ID of the timer or, if its runs
// are timers of their own, what their IDs begin with.
type runSeries struct {
	namespace, id string
	children      bool
}

// seriesOf is the series to which a dead letter may belong.
func seriesOf(namespace string, dead *logv1.Dead) (runSeries, bool) {
	if dead.GetChild() {
		return runSeries{namespace: namespace, id: dead.Id}, true
	}
	at := strings.LastIndexByte(dead.GetId(), '@')
	if at < 0 || strings.Trim(dead.Id[at+1:], "0123456789") != "" {
		return runSeries{}, false
	}
	return runSeries{namespace: namespace, id: dead.Id[:at], children: true}, true
}

// countRunLetter counts a dead letter in, or out. The series follow from the table, so no snapshot has them.
func (s *state) countRunLetter(namespace string, r *record, n int) {
	c := s.table.body(r)
	series, ok := seriesOf(namespace, c.more().GetDead())
	if !ok {
		return
	}
	series.id = strings.Clone(series.id)
	keys := s.runLetters[series]
	at, found := slices.BinarySearch(keys, c.id)
	switch {
	case n > 0:
		keys = slices.Insert(keys, at, strings.Clone(c.id))
	case found && at == 0:
		keys = keys[1:]
	case found:
		keys = slices.Delete(keys, at, at+1)
	}
	if s.runLetters == nil {
		s.runLetters = map[runSeries][]string{}
	}
	s.runLetters[series] = keys
	if len(keys) == 0 {
		delete(s.runLetters, series)
	}
}

// boundRunLetters drops the oldest dead letter of a recurring timer that has just got one too many.
func (sm *machine) boundRunLetters(namespace string, newest *logv1.Dead) {
	s := sm.s
	series, ok := seriesOf(deadLetterNamespace(namespace), newest)
	if !ok || s.level < runLettersLevel || len(s.runLetters[series]) <= MaxRunLetters {
		return
	}
	if series.children && !s.hasParent(namespace, series.id) {
		return
	}
	oldest := s.find(series.namespace, s.runLetters[series][0])
	s.remove(&oldest)
	sm.observer.letterDropped()
}

// hasParent says whether there is a recurring timer whose runs have IDs that begin so (childID).
func (s *state) hasParent(namespace, prefix string) bool {
	for _, id := range []string{prefix, strings.TrimSuffix(strings.TrimPrefix(prefix, "{"), "}")} {
		parent := s.find(namespace, id)
		if !parent.pending || s.edit(&parent).extra.Repeat.GetOverlap() != overlapAllow {
			continue
		}
		if child, _ := childID(id, 0); child == prefix+"@0" {
			return true
		}
	}
	return false
}
