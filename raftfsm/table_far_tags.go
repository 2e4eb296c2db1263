package raftfsm

import (
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// The store finds timers by their tags. A tag is the hash of a label, one of the tags for a state, or one of a dead
// letter (table_letters.go). Its keys are sorted by name like the summaries, for which they stand. Two labels may have one
// tag, so a reader checks what it finds.

// The tags for a state.
const (
	// shiftingTag marks the timers that no counter by time can have.
	shiftingTag = iota
	// unhealthyTag marks those that are failing or missed.
	unhealthyTag
	frozenTag
)

const (
	tagBytes = 8
	// maxTaggedLabels bounds the keys of one timer, which could have thousands of labels. The labels of a timer with more
	// get no tags, so its namespace is read without them.
	maxTaggedLabels = 32

	// tagCost is about how many summaries are scanned in the time that it takes to find one by its tag.
	tagCost = 4
	// uncountedLabelTimers is a guess for a label without a counter: its key has many values, so most are rare.
	uncountedLabelTimers = 64
)

// tagValue is the value of each key of a tag. It is not empty, so that farstore.Sort tells it from a deletion.
var tagValue = []byte{0}

func (l label) tag() uint64 { return xxhash.Sum64(l) }

// tagRange is the prefix of the keys of a tag in a namespace, or in all if that is empty.
func tagRange(tag uint64, namespace string) string {
	prefix := string(binary.BigEndian.AppendUint64([]byte(tagPrefix), tag))
	if namespace == "" {
		return prefix
	}
	return prefix + farName(namespace, "")
}

// shifts reports whether the timer is armed and only the leader knows its true due time (read.go).
func (c *farRecord) shifts() bool {
	return c.profile.extra && !c.profile.parked && decodeHeader(c.body.extra).leeway() > 0
}

func (c *farRecord) hasTooManyLabels() bool {
	if len(c.body.labels) == 0 {
		return false
	}
	count, _ := wire.CutUvarint(c.body.labels)
	return count > maxTaggedLabels
}

// tagList is tags of tagBytes each, in order and without repeats.
type tagList string

func (c *farRecord) tags() tagList {
	if !c.profile.extra && c.record.attempt == 0 && len(c.body.labels) == 0 {
		return ""
	}
	tags := make([]uint64, 0, maxTaggedLabels+2)
	switch {
	case c.profile.isDeadLetter():
		tags = c.appendLetterTags(tags)
	case c.isFrozen():
		tags = append(tags, frozenTag)
	case !c.profile.parked:
		if c.shifts() {
			tags = append(tags, shiftingTag)
		}
		if healthOf(&c.record, &c.body, 1) != (QueueHealth{}) {
			tags = append(tags, unhealthyTag)
		}
	}
	if c.profile.isTimer() && !c.hasTooManyLabels() {
		for l := range c.body.eachLabel() {
			tags = append(tags, l.tag())
		}
	}
	slices.Sort(tags)
	list := make([]byte, 0, (maxTaggedLabels+2)*tagBytes)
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

// readTagged reads the summary that the key of a tag stands for.
func (c *farRecord) readTagged(store farstore.View, key []byte) error {
	summaryKey := append([]byte(summaryPrefix), nameInKey(key)...)
	value, err := store.Get(summaryKey)
	if err != nil {
		return err
	}
	if value == nil {
		return fmt.Errorf("timer %q has a tag and no summary: %w", nameInKey(key), farstore.ErrDamaged)
	}
	return c.read(summaryKey, value)
}

// tagsAllLabels reports whether no far timer of a namespace has too many labels.
func (c *farTimers) tagsAllLabels(namespace string) bool {
	for key, counts := range c.queues {
		if key.namespace == namespace && counts.untagged > 0 {
			return false
		}
	}
	return true
}
