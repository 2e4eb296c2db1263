package webhook

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
)

// backlogs starts nodes that adapt, each with so many due timers.
func (s *simulation) backlogs(nodes, timers int, path string) {
	for range nodes {
		s.addNode(auto).schedule(timers, path)
	}
}

func TestAutoGrowsWhileTheHostKeepsUp(t *testing.T) {
	t.Parallel()
	const mean = 200 * time.Millisecond
	for name, latency := range map[string]func() time.Duration{
		"steady":      func() time.Duration { return mean },
		"varying":     func() time.Duration { return mean/2 + rand.N(mean) },
		"exponential": func() time.Duration { return time.Duration(rand.ExpFloat64() * float64(mean)) },
		"some at once": func() time.Duration {
			if rand.N(20) == 0 {
				return time.Millisecond
			}
			return mean
		},
	} {
		simulate(t, name, func(t *testing.T, s *simulation) {
			s.handle = func(path string) int { return takes(latency())(path) }
			s.backlogs(1, 12_000, "/hook")
			// A few unlucky posts can spoil the baseline until the next drain.
			patience := 60
			if name == "steady" {
				patience = 4
			}
			for second := 1; s.over(time.Second, "").ok < 1000; second++ {
				if second == patience {
					t.Fatalf("fewer than 1,000 posts a second after %d s, with a limit of %d", second, s.nodes[0].Stats().Concurrency)
				}
			}
			if got := s.over(2*time.Second, ""); name == "steady" && got.ok < 4000 {
				t.Errorf("%d posts in 2 s", got.ok)
			}
			if most := s.peak(); most > MaxAutoConcurrency {
				t.Errorf("%d posts at once", most)
			}
		})
	}
}

// A receiver with a pool of workers is kept busy, and its queue short, however many nodes adapt to it.
func TestAutoFindsThePool(t *testing.T) {
	t.Parallel()
	cases := []struct {
		nodes, workers int
		work           time.Duration
		path           string
	}{
		{1, 40, 500 * time.Millisecond, "/hook"},
		{3, 40, 500 * time.Millisecond, "/hook"},
		{3, 40, 500 * time.Millisecond, "/hook/@"},
		{3, 4, 100 * time.Millisecond, "/hook"},
		{3, 1, time.Second, "/hook"},
		{3, 20, 5 * time.Second, "/hook"},
	}
	for _, c := range cases[:scaled(len(cases))] {
		simulate(t, fmt.Sprint(c), func(t *testing.T, s *simulation) {
			const rounds = 300
			s.handle = pool(c.workers, takes(c.work))
			s.backlogs(c.nodes, rounds*c.workers, c.path)
			time.Sleep(rounds * c.work / 2)
			late := s.over(rounds*c.work/2, "")
			all := s.sumUp(0, "")
			// Each node may keep its initial limit.
			queued := max(2*c.work, c.work*time.Duration(c.nodes*InitialAutoConcurrency*3/2)/time.Duration(c.workers))
			if all.timedOut > 0 || late.ok < rounds/2*c.workers*80/100 || late.mean > queued {
				t.Errorf("%d timed out; in the second half %+v, want a mean below %v", all.timedOut, late, queued)
			}
		})
	}
}

// A node that takes over finds the receiver's queue filled by the others, and must not take that for normal.
func TestAutoAfterFailover(t *testing.T) {
	t.Parallel()
	simulate(t, "", func(t *testing.T, s *simulation) {
		const workers, work = 60, 500 * time.Millisecond
		s.handle = pool(workers, takes(work))
		s.backlogs(2, 12_000, "/hook")
		time.Sleep(30 * time.Second)
		for range 3 {
			s.nodes[len(s.nodes)-2].stop()
			s.backlogs(1, 12_000, "/hook")
			time.Sleep(30 * time.Second)
		}
		older, newer := s.nodes[3], s.nodes[4]
		before := [2]uint64{older.Stats().Settled, newer.Stats().Settled}
		got := s.over(40*time.Second, "")
		byOlder, byNewer := older.Stats().Settled-before[0], newer.Stats().Settled-before[1]
		if got.timedOut > 0 || got.ok < 4000 || got.mean > 2*work || min(byOlder, byNewer) < 250 {
			t.Errorf("%+v; the nodes have posted %d and %d", got, byOlder, byNewer)
		}
	})
}

// Each refusal costs an attempt, so the limit must fall at once, and rise with care.
func TestAutoBacksOffFromRefusals(t *testing.T) {
	t.Parallel()
	for status, path := range map[int]string{http.StatusTooManyRequests: "/hook", http.StatusServiceUnavailable: "/hook/@"} {
		simulate(t, fmt.Sprint(status), func(t *testing.T, s *simulation) {
			const capacity = 50
			var working atomic.Int32
			s.handle = func(path string) int {
				defer working.Add(-1)
				if working.Add(1) > capacity {
					time.Sleep(time.Millisecond)
					return status
				}
				return takes(500 * time.Millisecond)(path)
			}
			s.backlogs(3, 4000, path)
			got := s.over(time.Minute, "")
			if got.ok < 3600 || got.refused > got.ok/10 || s.nodes[0].Stats().OverloadCuts == 0 {
				t.Errorf("%+v, %d cuts; the receiver can take 6,000", got, s.nodes[0].Stats().OverloadCuts)
			}
		})
	}
}

// A receiver that has become slower for good looks like one that queues, but only until the next drain.
func TestAutoLearnsANewLatency(t *testing.T) {
	t.Parallel()
	simulate(t, "", func(t *testing.T, s *simulation) {
		var latency atomic.Int64
		latency.Store(int64(100 * time.Millisecond))
		s.handle = func(path string) int { return takes(time.Duration(latency.Load()))(path) }
		n := s.addNode(func(c *Config) { c.AutoConcurrency, c.AutoTotal = true, 64 })
		n.schedule(15_000, "/hook")
		time.Sleep(3 * time.Second)
		latency.Store(int64(300 * time.Millisecond))
		time.Sleep(25 * time.Second)
		if got := s.over(10*time.Second, ""); got.ok < 1500 || n.Stats().LatencyCuts == 0 {
			t.Errorf("%+v, %d cuts", got, n.Stats().LatencyCuts)
		}
	})
}

// What a fast path has earned must not go to a slow one, whose few workers would time out.
func TestAutoLimitsEachPath(t *testing.T) {
	t.Parallel()
	simulate(t, "", func(t *testing.T, s *simulation) {
		s.handle = split(pool(2, takes(time.Second)), takes(100*time.Millisecond))
		s.backlogs(1, 4000, "/fast")
		time.Sleep(2 * time.Second)
		if limit := s.nodes[0].Stats().Concurrency; limit < 100 {
			t.Fatalf("the limit is %d", limit)
		}
		s.nodes[0].schedule(1000, "/slow")
		if got := s.over(2*time.Minute, "slow"); got.timedOut > 0 || got.ok < 240*80/100 {
			t.Errorf("%+v", got)
		}
	})
}

// A path that refuses all its posts must not slow the others.
func TestAutoIgnoresOneBrokenPath(t *testing.T) {
	t.Parallel()
	simulate(t, "", func(t *testing.T, s *simulation) {
		broken := func(string) int {
			time.Sleep(10 * time.Millisecond)
			return http.StatusServiceUnavailable
		}
		s.handle = split(broken, takes(200*time.Millisecond))
		s.backlogs(1, 100, "/slow")
		s.nodes[0].schedule(3000, "/fast")
		if got := s.over(15*time.Second, "fast"); got.ok != 3000 {
			t.Errorf("%+v", got)
		}
	})
}

func TestAutoKeepsToTheBudgets(t *testing.T) {
	t.Parallel()
	payload := make([]byte, raftfsm.MaxPayloadBytes)
	for name, c := range map[string]struct {
		total   int
		payload []byte
		want    int
	}{
		"connections":    {total: 40, want: 40},
		"no connections": {total: 0, want: defaultConcurrency},
		"memory":         {total: MaxAutoTotal, payload: payload, want: maxAutoBytes / len(payload) * 9 / 8},
	} {
		simulate(t, name, func(t *testing.T, s *simulation) {
			s.handle = takes(100 * time.Millisecond)
			n := s.addNode(func(config *Config) { config.AutoConcurrency, config.AutoTotal = true, c.total })
			n.schedule(3000, "/hook", func(r *raftfsm.Record) { r.Payload = c.payload })
			time.Sleep(4 * time.Second)
			if most := s.peak(); most > c.want || most < c.want*3/4 {
				t.Errorf("%d posts at once, want nearly %d", most, c.want)
			}
		})
	}
}

// A limit is only good while it is used: the receiver may have scaled down since.
func TestAutoNeedsDemand(t *testing.T) {
	t.Parallel()
	simulate(t, "", func(t *testing.T, s *simulation) {
		s.handle = takes(50 * time.Millisecond)
		n := s.addNode(auto)
		n.trickle(100, 100*time.Millisecond, "/hook")
		unused := n.Stats().Concurrency
		n.schedule(1000, "/hook")
		time.Sleep(time.Second)
		used := n.Stats().Concurrency
		n.trickle(1200, 100*time.Millisecond, "/hook")
		if after := n.Stats().Concurrency; unused != InitialAutoConcurrency || used < 64 || after != InitialAutoConcurrency {
			t.Errorf("the limit is %d before a burst, %d in it and %d after it", unused, used, after)
		}
	})
}
