package webhook

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
)

const (
	slowTime = 10 * time.Second
	fastTime = 5 * time.Millisecond
	// atOnce is the lateness of a timer that has waited for nothing but the next tick.
	atOnce = 2 * time.Millisecond
)

// A slow path with a backlog on every shard took all of a host's slots, and a fast path waited until the backlog was gone.
func TestSlowPathDelaysNoOther(t *testing.T) {
	t.Parallel()
	for name, paths := range map[string]struct {
		slow []string
		fast string
	}{
		"one":                   {[]string{"/slow"}, "/fast"},
		"two":                   {[]string{"/slow/a", "/slow/b"}, "/fast"},
		"ID at the end":         {[]string{"/api/slow/#"}, "/api/fast/#"},
		"ID in the middle":      {[]string{"/orders/#/slow"}, "/orders/#/fast"},
		"ID in the query":       {[]string{"/slow?id=#"}, "/fast?id=#"},
		"told apart by a query": {[]string{"/hook?id=#&do=slow"}, "/hook?id=#&do=fast"},
	} {
		for mode, config := range map[string]func(*Config){"16": fixed(16), "auto": auto} {
			if mode == "auto" && name != "one" {
				continue // a host that is new has a single spare slot, which a second new path takes
			}
			simulate(t, name+"/"+mode, func(t *testing.T, s *simulation) {
				s.handle = split(takes(slowTime), takes(fastTime))
				n := s.addNode(config)
				for _, path := range paths.slow {
					n.schedule(2000, path)
				}
				time.Sleep(time.Second)
				n.trickle(100, 700*time.Millisecond, paths.fast)
				fast, slow := s.sumUp(0, "fast"), s.sumUp(0, "slow")
				if fast.ok != 100 || fast.latest > atOnce || slow.ok < 14 || slow.timedOut > 0 || n.lapsed() {
					t.Errorf("fast: %+v, slow: %+v, a lease has lapsed: %t", fast, slow, n.lapsed())
				}
				if most := s.peak(); mode == "16" && (most > 16 || slow.ok < 7*14) {
					t.Errorf("%d posts at once, %d slow ones in all", most, slow.ok)
				}
			})
		}
	}
}

// Two paths that take 200 ms did not count as slow, so their backlogs together took all slots.
func TestPathsOfAFifthOfASecondAreSlow(t *testing.T) {
	t.Parallel()
	simulate(t, "16", func(t *testing.T, s *simulation) {
		s.handle = split(takes(200*time.Millisecond), takes(fastTime))
		n := s.addNode(fixed(16))
		n.trickle(1, time.Second, "/fast")
		n.schedule(1000, "/slow/a")
		n.schedule(1000, "/slow/b")
		time.Sleep(time.Second)
		n.trickle(20, 70*time.Millisecond, "/fast")
		if fast := s.sumUp(0, "fast"); fast.ok != 21 || fast.latest > atOnce {
			t.Errorf("fast: %+v", fast)
		}
	})
}

// New paths may fill a host, since any of them may be the fast one. That ends with their first posts.
func TestManySlowPaths(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"/slow/@", "/@/slow", "/slow/#/#/#"} {
		for mode, config := range map[string]func(*Config){"16": fixed(16), "4": fixed(4), "auto": auto} {
			simulate(t, path+"/"+mode, func(t *testing.T, s *simulation) {
				s.handle = split(takes(slowTime), takes(fastTime))
				n := s.addNode(config)
				n.trickle(1, time.Second, "/fast")
				n.schedule(2000, path)
				n.trickle(100, 700*time.Millisecond, "/fast")
				if fast, slow := s.sumUp(0, "fast"), s.sumUp(0, "slow"); fast.ok != 101 || fast.latest > atOnce || slow.ok < 18 {
					t.Errorf("fast: %+v, slow: %+v", fast, slow)
				}
			})
		}
	}
}

// With few slots none can be spare from the start, but a fast path waits for one slow post and not for the backlog.
func TestFewSlots(t *testing.T) {
	t.Parallel()
	for _, slots := range []int{1, 2, 3} {
		simulate(t, fmt.Sprint(slots), func(t *testing.T, s *simulation) {
			s.handle = split(takes(slowTime), takes(fastTime))
			n := s.addNode(fixed(slots))
			n.schedule(1000, "/slow")
			time.Sleep(time.Second)
			if most := s.peak(); most != slots {
				t.Errorf("a single path has %d of %d slots", most, slots)
			}
			n.trickle(30, time.Second, "/fast")
			if fast := s.sumUp(0, "fast"); fast.ok < 20 || fast.latest > slowTime {
				t.Errorf("fast: %+v", fast)
			}
			n.schedule(1, "/fast")
			if fast := s.over(time.Second, "fast"); slots > 1 && (fast.ok != 1 || fast.latest > atOnce) {
				t.Errorf("once it is known, fast: %+v", fast)
			}
			if most := s.peak(); most > slots {
				t.Errorf("%d posts at once", most)
			}
		})
	}
}

func TestSinglePathHasNearlyAllSlots(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		slots, want int
		took        time.Duration
	}{
		{16, 14, time.Second}, {16, 15, fastTime}, {4, 3, time.Second}, {4, 3, fastTime}, {64, 56, time.Second}, {64, 63, fastTime},
	} {
		simulate(t, fmt.Sprint(c), func(t *testing.T, s *simulation) {
			s.handle = takes(c.took)
			s.addNode(fixed(c.slots)).schedule(20*c.slots, "/only")
			time.Sleep(5*c.took + c.took/2)
			if got := s.over(10*c.took, ""); got.ok != 10*c.want {
				t.Errorf("%d posts in ten latencies, want %d", got.ok, 10*c.want)
			}
		})
	}
}

// When two paths have backlogs, each gets a fair part of the slots, whichever is ahead.
func TestBacklogsShareTheSlots(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		slots int
		other time.Duration
	}{{16, 100 * time.Millisecond}, {16, time.Second}, {2, 100 * time.Millisecond}, {1, 100 * time.Millisecond}} {
		simulate(t, fmt.Sprint(c), func(t *testing.T, s *simulation) {
			s.handle = split(takes(5*time.Second), takes(c.other))
			n := s.addNode(fixed(c.slots))
			n.schedule(1000, "/slow")
			time.Sleep(time.Second)
			n.schedule(400*c.slots, "/other")
			time.Sleep(40 * time.Second)
			slotTime := 40 * time.Second * time.Duration(c.slots)
			slow, other := s.sumUp(0, "slow"), s.sumUp(0, "other")
			if time.Duration(slow.ok)*slow.mean < slotTime/4 || time.Duration(other.ok)*other.mean < slotTime/4 {
				t.Errorf("slow: %+v, other: %+v; want a quarter of %v for each", slow, other, slotTime)
			}
		})
	}
}

// A path that is slow itself need not wait for one that is far slower.
func TestMediumPathUsesASpareSlot(t *testing.T) {
	t.Parallel()
	simulate(t, "", func(t *testing.T, s *simulation) {
		s.handle = split(takes(slowTime), takes(400*time.Millisecond))
		n := s.addNode(fixed(16))
		n.schedule(1000, "/slow")
		time.Sleep(2 * time.Second)
		n.trickle(30, 1100*time.Millisecond, "/medium")
		if got := s.sumUp(0, "medium"); got.ok != 30 || got.latest > atOnce {
			t.Errorf("%+v", got)
		}
	})
}

// The time-outs of one path left the host a single slot, which that path then kept for each further time-out.
func TestHungPathDelaysNoOther(t *testing.T) {
	t.Parallel()
	for mode, config := range map[string]func(*Config){"16": fixed(16), "auto": auto} {
		simulate(t, mode, func(t *testing.T, s *simulation) {
			s.handle = split(takes(time.Minute), takes(fastTime))
			n := s.addNode(config)
			n.schedule(1000, "/slow")
			time.Sleep(time.Minute)
			s.peak()
			time.Sleep(time.Minute)
			if most, failing := s.peak(), n.Stats().Failing; most != 1 || failing != 1 {
				t.Errorf("%d posts at once, %d hosts are failing; want 1, 1", most, failing)
			}
			n.trickle(20, 23*time.Second, "/fast")
			if fast := s.sumUp(0, "fast"); fast.ok != 20 || fast.latest > atOnce {
				t.Errorf("%+v", fast)
			}
		})
	}
}

// The only spare slot was kept for a path that was known to be fast, so a new one waited for a slow post.
func TestNewPathBesideAKnownOne(t *testing.T) {
	t.Parallel()
	for mode, config := range map[string]func(*Config){"16": fixed(16), "auto": auto} {
		simulate(t, mode, func(t *testing.T, s *simulation) {
			s.handle = split(takes(slowTime), takes(fastTime))
			n := s.addNode(config)
			n.trickle(1, time.Second, "/known")
			n.schedule(100, "/slow")
			time.Sleep(time.Second)
			n.trickle(1, time.Second, "/new")
			if got := s.sumUp(0, "new"); got.ok != 1 || got.latest > atOnce {
				t.Errorf("%+v", got)
			}
		})
	}
}

// Under a rate, a slow path stayed within its share of the slots and took every post that the rate allowed.
func TestSlowPathsShareTheRate(t *testing.T) {
	t.Parallel()
	for _, paths := range [][]string{{"/slow"}, {"/slow/a", "/slow/b"}} {
		simulate(t, fmt.Sprint(len(paths)), func(t *testing.T, s *simulation) {
			s.handle = split(takes(500*time.Millisecond), takes(fastTime))
			n := s.addNode(func(c *Config) { c.Rate = 5 })
			for _, path := range paths {
				n.schedule(1000, path)
			}
			time.Sleep(5 * time.Second)
			n.trickle(20, 1100*time.Millisecond, "/fast")
			if fast, slow := s.sumUp(0, "fast"), s.sumUp(0, "slow"); fast.ok != 20 || fast.latest > time.Second || slow.ok < 100 {
				t.Errorf("fast: %+v, slow: %+v", fast, slow)
			}
		})
	}
}

// A fast path that hangs is found to be slow by the clock alone: no post ends, and no timer becomes due.
func TestPathsThatBeginToHang(t *testing.T) {
	t.Parallel()
	simulate(t, "", func(t *testing.T, s *simulation) {
		var hang atomic.Bool
		s.handle = func(path string) int {
			if hang.Load() && path != "/fast" {
				time.Sleep(slowTime)
			}
			return takes(fastTime)(path)
		}
		n := s.addNode(auto)
		for _, path := range []string{"/a", "/b", "/fast"} {
			n.trickle(1, time.Second, path)
		}
		hang.Store(true)
		n.schedule(2, "/a")
		n.schedule(2, "/b")
		time.Sleep(fastTime)
		n.schedule(1, "/fast")
		if got := s.over(time.Second, "fast"); got.ok != 1 {
			t.Errorf("%+v", got)
		}
	})
}

// Priorities hold among the timers of a slow path, and no shard is left out because it has fast timers, too.
func TestSlowPathKeepsPrioritiesAndTurns(t *testing.T) {
	t.Parallel()
	simulate(t, "", func(t *testing.T, s *simulation) {
		s.handle = split(takes(time.Second), takes(fastTime))
		n := s.addNode(fixed(16))
		n.schedule(2000, "/slow", func(r *raftfsm.Record) { r.Extra.Priority = 5 })
		n.schedule(2000, "/slow", func(r *raftfsm.Record) { r.Payload = []byte("low") })
		for range 600 {
			n.scheduled = simulatedShards - 1 // the next timer is on the first shard
			n.schedule(1, "/fast", func(r *raftfsm.Record) { r.Extra.Priority = 5 })
			time.Sleep(100 * time.Millisecond)
		}
		high, low := make([]int, simulatedShards), 0
		for shard, timers := range n.tables {
			for slot := range uint32(1000) {
				switch {
				case timers.Record(slot) != nil:
				case slot < 500:
					high[shard]++
				default:
					low++
				}
			}
		}
		if low < 30 || low > 130 || high[0] < 60 {
			t.Errorf("%d posts of the low priority, and %v of the high one by shard", low, high)
		}
	})
}

func TestWhyNamesTheSlots(t *testing.T) {
	t.Parallel()
	for part, config := range map[string]func(*Config){
		"14 posts to http://8.8.8.8:80 are under way from this node, and the rest of its 16 slots is kept": fixed(16),
		"2 posts to http://8.8.8.8:80 are under way from this node (--webhook-concurrency)":                fixed(2),
		"path allows (--webhook-concurrency auto)":                                                         auto,
	} {
		simulate(t, "", func(t *testing.T, s *simulation) {
			s.handle = takes(slowTime)
			n := s.addNode(config)
			n.schedule(100, "/slow")
			time.Sleep(time.Second)
			why := n.Why(executor.Queue{Name: raftfsm.WebhookQueue(simulatedHost + ":80")})
			if stats := n.Stats(); !strings.Contains(why, part) || stats.Full != 1 || stats.SlowRoutes != 1 {
				t.Errorf("%q, %d hosts are full, %d routes slow; want %q, 1, 1", why, stats.Full, stats.SlowRoutes, part)
			}
		})
	}
}

func TestRouteTree(t *testing.T) {
	t.Parallel()
	tree, now := newRouteTree(), time.Now()
	find := func(format string, args ...any) *route {
		return tree.find("https://shop.example"+fmt.Sprintf(format, args...), now)
	}
	for i := range 10 {
		find("/orders/%d/expire", i)
	}
	expire := find("/orders/77/expire")
	if expire != find("/orders/78/expire") || expire == find("/orders/77/remind") || find("") != find("/") {
		t.Error("routes must differ by their words, and not by their IDs")
	}
	for i := range 10_000 {
		find("/%c/%c/%d%s", 'a'+i%26, 'a'+i/26%26, i, strings.Repeat("/x", i%20))
	}
	if len(tree.all) != maxRoutes || expire != find("/orders/79/expire") {
		t.Errorf("%d routes, want %d and the old ones among them", len(tree.all), maxRoutes)
	}
	expire.active = 1
	now = now.Add(routeMemory + time.Second)
	tree.sweep(now)
	if len(tree.all) != 4 || expire != find("/orders/1/expire") {
		t.Errorf("%d routes are left, want those that lead to the one with a post in flight", len(tree.all))
	}
}
