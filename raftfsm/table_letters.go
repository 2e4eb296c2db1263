package raftfsm

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// A dead letter is stored under a key of its own, because one timer ID can have many letters. Get and Apply must still
// find it by that ID, by its recurring timer and by its queue, without a scan of all letters. For the letters in the table
// there are indexes, which follow from it, so no snapshot has them. The letters in the store have tags.

// letterTag is the tag of the dead letters that have a text in one role.
func letterTag(role byte, text string) uint64 { return xxhash.Sum64String(string(role) + text) }

// The roles: the letter's queue, the ID of its timer, and runSeries.id if the series has children.
const queueRole, timerRole, childrenRole = 'q', 't', 'c'

// appendLetterTags appends the tags of a dead letter.
func (c *farRecord) appendLetterTags(tags []uint64) []uint64 {
	dead := c.body.decodedExtra().GetDead()
	if series, ok := seriesOf(c.profile.namespace, dead); ok && series.children {
		tags = append(tags, series.tag())
	}
	return append(tags, letterTag(queueRole, c.profile.queue), letterTag(timerRole, dead.GetId()))
}

// letter is a dead letter, in the view of the table or in one of its own. One from the store has no payload and no headers.
type letter struct {
	*view
	record
}

// farLetters yields the dead letters in the store that have a tag, or all if that is nil, in their order from a key on.
func (s *state) farLetters(namespace string, tag *uint64, from string) iter.Seq[letter] {
	return func(yield func(letter) bool) {
		if s.far.namespaces[namespace] == nil {
			return
		}
		prefix := summaryPrefix + farName(namespace, "")
		if tag != nil {
			prefix = tagRange(*tag, namespace)
		}
		s.lender.scanLocked(prefix, from, func(c *farRecord) bool {
			own := new(view)
			return yield(letter{view: own, record: own.add(c)})
		})
	}
}

// indexLetter counts a dead letter of the table into the indexes or, if n is -1, out of them.
func (s *state) indexLetter(r *record, n int) {
	namespace := s.table.namespace(r)
	hash := s.hash(namespace, s.table.timerOfLetter(r))
	if n > 0 {
		s.letters.Add(hash, s.table.slotOf(r))
	} else {
		s.letters.Remove(hash, s.table.slotOf(r))
	}
	s.countRunLetter(namespace, r, n)
}

// timerOfLetter is the ID of the timer that a dead letter comes from.
func (v *view) timerOfLetter(r *record) string {
	c := v.body(r)
	id, _ := c.death()
	return id
}

// lettersOfTimer yields the dead letters of a timer ID, in no order. It looks at no others.
func (s *state) lettersOfTimer(tenant, id string) iter.Seq[letter] {
	return func(yield func(letter) bool) {
		if s.dead == 0 {
			return
		}
		namespace := deadLetterNamespace(tenant)
		goesOn := func(l letter) bool {
			return l.namespace(&l.record) != namespace || l.timerOfLetter(&l.record) != id || yield(l)
		}
		for slot := range s.letters.All(s.hash(namespace, id)) {
			if !goesOn(letter{view: &s.table.view, record: s.table.at(slot)}) {
				return
			}
		}
		s.farLetters(namespace, new(letterTag(timerRole, id)), "")(goesOn)
	}
}

// newestLetter is the dead letter of a timer ID that died last; nil if there is none. Its payload and headers may be missing.
func (s *state) newestLetter(namespace, id string) *Record {
	var newest letter
	for l := range s.lettersOfTimer(namespace, id) {
		if cmp.Or(cmp.Compare(l.revision, newest.revision), cmp.Compare(l.accepted, newest.accepted)) > 0 {
			newest = l
		}
	}
	if newest.view == nil {
		return nil
	}
	return newest.build(&newest.record)
}

// letterOf is newestLetter for the timer that died at a revision.
func (s *state) letterOf(namespace, id string, revision uint64) *Record {
	var first letter
	for l := range s.lettersOfTimer(namespace, id) {
		if l.revision == revision && (first.view == nil || l.accepted < first.accepted) {
			first = l
		}
	}
	if first.view == nil {
		return nil
	}
	return first.build(&first.record)
}

// hasLetter reports whether one of the dead letters of a timer matches. Payload and headers may be missing.
func (s *state) hasLetter(namespace, id string, match func(*body, *logv1.Dead) bool) bool {
	for l := range s.lettersOfTimer(namespace, id) {
		if c := l.body(&l.record); match(&c, c.decodedExtra().GetDead()) {
			return true
		}
	}
	return false
}

// letterCursor says that the store has no visible dead letter of a queue, or of any if that is empty, before a key. Without
// it, each step of a purge would pass all letters that have gone since the last spill, under the lock.
type letterCursor struct {
	of  queueKey
	key string
}

// firstFarLetters is the keys of the first so many dead letters in the store that the shard owns; of one queue if that is
// not empty.
func (s *state) firstFarLetters(namespace, queue string, most int) (keys []string) {
	var tag *uint64
	if queue != "" {
		tag = new(letterTag(queueRole, queue))
	}
	cursor, isFirst := &s.far.firstLetter, true
	if of := (queueKey{namespace: namespace, queue: queue}); cursor.of != of {
		*cursor = letterCursor{of: of.clone()}
	}
	for l := range s.farLetters(namespace, tag, cursor.key) {
		if isFirst {
			cursor.key, isFirst = string(l.id(&l.record)), false
		}
		if (queue == "" || l.profiles[l.profile].queue == queue) && s.part().contains(l.view, &l.record) {
			keys = append(keys, string(l.id(&l.record)))
		}
		if len(keys) == most {
			break
		}
	}
	return keys
}

// firstOfSeries is the keys of the first so many dead letters of a series, in their order.
func (s *state) firstOfSeries(series runSeries, most int) []string {
	inTable := s.runLetters[series]
	var keys []string
	for l := range s.farLetters(series.namespace, new(series.tag()), "") {
		c := l.body(&l.record)
		if own, ok := seriesOf(series.namespace, c.decodedExtra().GetDead()); ok && own == series {
			keys = append(keys, c.id)
		}
		if len(keys) == most {
			break
		}
	}
	keys = append(keys, inTable[:min(most, len(inTable))]...)
	slices.Sort(keys)
	return keys[:min(most, len(keys))]
}

// tag is one that all letters of the series have.
func (r runSeries) tag() uint64 {
	if r.children {
		return letterTag(childrenRole, r.id)
	}
	return letterTag(timerRole, r.id)
}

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

// countRunLetter counts a dead letter of the table into its series, or out of it.
func (s *state) countRunLetter(namespace string, r *record, n int) {
	c := s.table.body(r)
	series, ok := seriesOf(namespace, c.decodedExtra().GetDead())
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
