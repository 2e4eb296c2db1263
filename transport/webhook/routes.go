package webhook

import (
	"hash/maphash"
	"slices"
	"strings"
	"time"
)

// A host's slots are shared among its paths, but URLs with an ID have paths without end. So the paths of a host form a
// tree of bounded size, with one level for each segment and each parameter of the query. A node tells a few of its
// children apart, and takes all further ones for the same: /orders/5/expire and /orders/6/expire become one route, and
// /orders/7/remind another. A URL keeps its route for as long as that is in use.
//
// All that is here is guarded by Poster.mu.

const (
	// maxRoutes bounds the tree of one host, and maxRouteDepth its height. A URL that goes beyond belongs to the last route
	// on its way.
	maxRoutes     = 256
	maxRouteDepth = 8
	// routeMemory is how long a route without timers is remembered.
	routeMemory = 10 * time.Minute
)

// segmentKind tells the segments that are likely to be IDs from the others.
type segmentKind uint8

const (
	withoutDigit segmentKind = iota
	withDigit

	segmentKinds
)

// maxNamed is how many children of each kind a route tells apart.
var maxNamed = [segmentKinds]int{withoutDigit: 32, withDigit: 4}

// route is the URLs of a host that count as one path.
type route struct {
	// named has the children that are told apart, by the hash of their segment. others stands for all further ones.
	named  [segmentKinds]map[uint64]*route
	others [segmentKinds]*route
	// lastSeen is when a URL last led to it or through it.
	lastSeen time.Time

	usage
}

// routeTree has the routes of a host. The first is the root.
type routeTree struct {
	all  []*route
	seed maphash.Seed
}

func newRouteTree() routeTree {
	return routeTree{all: []*route{{}}, seed: maphash.MakeSeed()}
}

// find returns the route of a URL, and adds it if it is new.
func (t *routeTree) find(url string, now time.Time) *route {
	at, depth := t.all[0], 0
	at.lastSeen = now
	for segment := range strings.FieldsFuncSeq(afterHost(url), isSeparator) {
		child := t.child(at, segment)
		if child == nil {
			break
		}
		at = child
		at.lastSeen = now
		depth++
		if depth == maxRouteDepth {
			break
		}
	}
	return at
}

// afterHost is the path and query of a URL.
func afterHost(url string) string {
	_, rest, _ := strings.Cut(url, "://")
	if i := strings.IndexAny(rest, "/?"); i >= 0 {
		return rest[i:]
	}
	return ""
}

func isSeparator(r rune) bool { return r == '/' || r == '?' || r == '&' }

// child returns the route below a parent for a segment; nil if it would be new and the tree is full.
func (t *routeTree) child(parent *route, segment string) *route {
	kind := withoutDigit
	if strings.ContainsAny(segment, "0123456789") {
		kind = withDigit
	}
	hash := maphash.String(t.seed, segment)
	if child := parent.named[kind][hash]; child != nil {
		return child
	}
	if parent.others[kind] != nil || len(t.all) == maxRoutes {
		return parent.others[kind]
	}
	child := &route{}
	t.all = append(t.all, child)
	switch {
	case len(parent.named[kind]) == maxNamed[kind]:
		parent.others[kind] = child
	case parent.named[kind] == nil:
		parent.named[kind] = map[uint64]*route{hash: child}
	default:
		parent.named[kind][hash] = child
	}
	return child
}

// sweep forgets the routes that have had no timer for routeMemory.
func (t *routeTree) sweep(now time.Time) {
	unused := map[*route]bool{}
	for _, r := range slices.Backward(t.all) { // children come after their parents
		inUse := r == t.all[0] || r.active > 0 || now.Sub(r.lastSeen) <= routeMemory
		for kind := range segmentKinds {
			for hash, child := range r.named[kind] {
				if unused[child] {
					delete(r.named[kind], hash)
				}
			}
			if unused[r.others[kind]] {
				r.others[kind] = nil
			}
			inUse = inUse || len(r.named[kind]) > 0 || r.others[kind] != nil
		}
		unused[r] = !inUse
	}
	t.all = slices.DeleteFunc(t.all, func(r *route) bool { return unused[r] })
}
