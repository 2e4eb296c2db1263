package raftfsm

import (
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// What follows from the names of a timer: its shard, the IDs of its runs, and its key.

func namespaceOrDefault(namespace string) string {
	if namespace == "" {
		return DefaultNamespace
	}
	return namespace
}

// hashTag is the part of an ID that is hashed to find its shard, by the rule of carillon.v1.
func hashTag(id string) string {
	open := strings.IndexByte(id, '{')
	if open < 0 {
		return id
	}
	length := strings.IndexByte(id[open+1:], '}')
	if length <= 0 {
		return id
	}
	return id[open+1 : open+1+length]
}

// Part is the timers whose hash leaves Shard when it is divided by Modulus; all if that is 0.
type Part struct{ Shard, Modulus uint32 }

// Has reports whether a timer belongs to the part. The hash is carillonv1.KeyHash, which this package may not import.
func (p Part) Has(namespace, id string) bool {
	if p.Modulus == 0 {
		return true
	}
	var buffer [320]byte
	key := append(append(append(buffer[:0], namespaceOrDefault(namespace)...), 0), hashTag(id)...)
	return xxhash.Sum64(key)%uint64(p.Modulus) == uint64(p.Shard)
}

// childID is the ID of the timer that one due time of a recurring timer becomes. It belongs to the same shard; if there
// is no such ID, the result says why.
func childID(id string, due int64) (string, *Result) {
	child := id + "@" + strconv.FormatInt(due, 10)
	if hashTag(id) == id {
		child = "{" + id + "}@" + strconv.FormatInt(due, 10)
	}
	switch {
	case len(child) > MaxIDBytes:
		return "", invalid("id", "with a due time behind it it has %d bytes; at most %d are allowed", len(child), MaxIDBytes)
	case hashTag(child) != hashTag(id):
		return "", invalid("id", "braces without a hash tag: a due time could not be a timer on the same shard")
	}
	return child, nil
}

// RunIDPrefix is what the IDs of the runs begin with that a recurring timer has made timers of their own.
func RunIDPrefix(id string) (prefix string, ok bool) {
	child, refused := childID(id, 0)
	return strings.TrimSuffix(child, "0"), refused == nil
}

// Key stands for the key of a timer; 0 is none.
type Key uint64

// KeyOf returns the Key of a timer with this ID and key.
func KeyOf(id, key string) Key {
	switch {
	case key == "":
		return 0
	case key == hashTag(id):
		return Key(xxhash.Sum64String(key) | 3)
	}
	return Key(xxhash.Sum64String(key)&^1 | 2)
}

// IsTag reports whether the key is the timer's hash tag, so that no other shard has it.
func (k Key) IsTag() bool { return k&1 == 1 }
