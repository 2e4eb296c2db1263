package raftfsm

import (
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"github.com/cespare/xxhash/v2"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/cold"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// The store finds timers by their tags. A tag is the hash of a label, or shiftingTag. Its keys are sorted by name
// like the summaries, for which they stand. Two labels may have one tag, so a reader checks what it finds.

const (
	tagBytes = 8
	// shiftingTag marks the timers that no counter by time can have.
	shiftingTag = 0
	// maxTaggedLabels bounds the keys of one timer, which could have thousands of labels. The labels of a timer with more
	// get no tags, so its namespace is read without them.
	maxTaggedLabels = 32

	// tagCost is about how many summaries are scanned in the time that it takes to find one by its tag.
	tagCost = 4
	// uncountedLabelTimers is a guess for a label without a counter: its key has many values, so most are rare.
	uncountedLabelTimers = 64
)

// tagValue is the value of each key of a tag. It is not empty, so that Sort tells it from a deletion.
var tagValue = []byte{0}

func (l label) tag() uint64 { return xxhash.Sum64(l) }

// tagRange is the prefix of the keys of a tag in a namespace, or in all if that is empty.
func tagRange(tag uint64, namespace string) string {
	prefix := string(binary.BigEndian.AppendUint64([]byte(tagPrefix), tag))
	if namespace == "" {
		return prefix
	}
	return prefix + coldName(namespace, "")
}

// shifts says that the timer is armed, and that only the leader knows its true due time (read_due.go).
func (c *coldRecord) shifts() bool {
	return c.at.wake != c.record.nextDue && !c.profile.parked && decodeHeader(c.body.extra).leeway() > 0
}

func (c *coldRecord) hasTooManyLabels() bool {
	if len(c.body.labels) == 0 {
		return false
	}
	count, _ := wire.CutUvarint(c.body.labels)
	return count > maxTaggedLabels
}

// tagList is tags of tagBytes each, in order and without repeats.
type tagList string

func (c *coldRecord) tags() tagList {
	shifts := c.shifts()
	if !shifts && len(c.body.labels) == 0 {
		return ""
	}
	tags := make([]uint64, 0, maxTaggedLabels+1)
	if shifts {
		tags = append(tags, shiftingTag)
	}
	if !c.hasTooManyLabels() {
		for l := range c.body.eachLabel() {
			tags = append(tags, l.tag())
		}
	}
	slices.Sort(tags)
	list := make([]byte, 0, (maxTaggedLabels+1)*tagBytes)
	for _, tag := range slices.Compact(tags) {
		list = binary.BigEndian.AppendUint64(list, tag)
	}
	return tagList(list)
}

// each yields the tags as they are in a key.
func (t tagList) each() iter.Seq[string] {
	return func(yield func(string) bool) {
		for rest := string(t); len(rest) >= tagBytes && yield(rest[:tagBytes]); {
			rest = rest[tagBytes:]
		}
	}
}

func appendTagKey(b []byte, tag, name string) []byte {
	return append(append(append(b, tagPrefix...), tag...), name...)
}

// appendTagChanges sets the keys of a tombstone's tags if it is planned, and else deletes them.
func appendTagChanges(changes []cold.Change, t *tombstone, buffer *cold.Buffer) []cold.Change {
	for tag := range t.tags.each() {
		change := cold.Change{Key: buffer.Add(func(b []byte) []byte { return appendTagKey(b, tag, t.name) })}
		if t.planned {
			change.Value = tagValue
		}
		changes = append(changes, change)
	}
	return changes
}

// readTagged reads the summary that the key of a tag stands for.
func (c *coldRecord) readTagged(store cold.View, key []byte) error {
	summaryKey := append([]byte(summaryPrefix), nameInKey(key)...)
	value, err := store.Get(summaryKey)
	if err != nil {
		return err
	}
	if value == nil {
		return fmt.Errorf("timer %q has a tag and no summary: %w", nameInKey(key), cold.ErrDamaged)
	}
	return c.read(summaryKey, value)
}

// tagsAllLabels says that no cold timer of a namespace has too many labels.
func (c *coldTier) tagsAllLabels(namespace string) bool {
	for key, counts := range c.queues {
		if key.namespace == namespace && counts.unindexed > 0 {
			return false
		}
	}
	return true
}

// narrowByLabels improves a selection of a namespace by the counters and the tags of the filter's labels. It is called at
// the instant of the selection's view.
func (c *coldTier) narrowByLabels(s *coldSelection, namespace string, filter *logv1.Filter) {
	labels := filter.GetLabels()
	onlyLabel := len(labels) == 1 && filter.GetSearch() == "" && !filter.GetRecurring()
	for _, pair := range labels {
		l := labelOf(pair)
		timers, fitting, known := c.counters.withLabel(namespace, filter, l)
		if known {
			s.most = min(s.most, fitting)
			s.exact = s.most == 0 || onlyLabel && !c.strays
		} else {
			timers += uncountedLabelTimers
		}
		if timers*tagCost < s.listed && c.tagsAllLabels(namespace) {
			s.summaries, s.listed = tagRange(l.tag(), namespace), timers*tagCost
		}
	}
}
