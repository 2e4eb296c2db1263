package raftfsm

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// maxErrorGroups bounds the groups that are counted. Letters of further groups are counted in none.
const maxErrorGroups = 1000

// ErrorGroups counts dead letters by the name of their error's group. The zero value is empty and ready for use.
type ErrorGroups map[string]*logv1.ErrorGroup

// Add counts letters into a group. lastDied is when the newest of them died.
func (g *ErrorGroups) Add(name string, count, lastDied int64) {
	group := (*g)[name]
	if group == nil {
		if len(*g) == maxErrorGroups {
			return
		}
		if *g == nil {
			*g = ErrorGroups{}
		}
		group = &logv1.ErrorGroup{Name: name}
		(*g)[name] = group
	}
	group.Count += count
	group.LastDiedMs = max(group.LastDiedMs, lastDied)
}

// Sorted returns the groups, the largest first.
func (g ErrorGroups) Sorted() []*logv1.ErrorGroup {
	return slices.SortedFunc(maps.Values(g), func(a, b *logv1.ErrorGroup) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), strings.Compare(a.Name, b.Name))
	})
}
