package webhook

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/wheel"
)

// A simulation has real posters and executors in a bubble. The tables are plain, and the receiver is a function.

const (
	simulatedHost   = "http://8.8.8.8"
	simulatedShards = 4
)

// table is the timers of a shard. The ID of a timer ends in its slot. A failed timer is due again after a second.
type table struct {
	feed raftfsm.Feed // set before sharing

	mu       sync.Mutex
	slots    []*raftfsm.Record // guarded by mu, as inFlight
	inFlight map[uint32]bool
}

func (*table) Demand(raftfsm.Lane) bool          { return false }
func (*table) LookAhead(raftfsm.Lane)            {}
func (*table) EachBacklog(func(raftfsm.Backlog)) {}

func (t *table) arm(slot uint32, r *raftfsm.Record) {
	t.slots[slot] = r
	t.feed.PushN([]raftfsm.Op{{Slot: slot, Kind: raftfsm.Arm, When: wheel.Tick(r.NextDue)}})
}

func (t *table) schedule(r raftfsm.Record) {
	t.mu.Lock()
	defer t.mu.Unlock()
	slot := len(t.slots)
	r.ID, r.Accepted = fmt.Sprint(r.ID, "/", slot), uint64(slot)
	t.slots = append(t.slots, nil)
	t.arm(uint32(slot), &r)
}

func (t *table) settle(slot uint32, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.inFlight, slot)
	if ok {
		t.slots[slot] = nil
		t.feed.PushN([]raftfsm.Op{{Slot: slot, Kind: raftfsm.Disarm}})
		return
	}
	r := *t.slots[slot]
	r.Revision++
	r.Attempt++
	r.NextDue = time.Now().Add(time.Second).UnixMilli()
	t.arm(slot, &r)
}

func (t *table) Describe(slots []uint32, out []raftfsm.DueInfo) []raftfsm.DueInfo {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, slot := range slots {
		info := raftfsm.DueInfo{Ref: raftfsm.Ref{Slot: slot}}
		if r := t.slots[slot]; r != nil {
			info.OK, info.Revision, info.Accepted = true, r.Revision, r.Accepted
			info.Namespace, info.Queue, info.Priority = r.Namespace, r.Queue, uint8(r.Extra.Priority)
			info.NextDue, info.Lease, info.Dispatched = r.NextDue, r.Retry.Lease, t.inFlight[slot]
		}
		out = append(out, info)
	}
	return out
}

func (t *table) Dispatch(_ uint64, _ int64, refs []raftfsm.Ref, out []raftfsm.Decision) []raftfsm.Decision {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, ref := range refs {
		t.inFlight[ref.Slot] = true
		out = append(out, raftfsm.Decision{Record: t.slots[ref.Slot], Verdict: raftfsm.Deliver})
	}
	return out
}

func (t *table) Record(slot uint32) *raftfsm.Record {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.slots[slot]
}

func (t *table) Webhook(slot uint32) raftfsm.Webhook {
	return raftfsm.Webhook{URL: t.Record(slot).Extra.Webhook}
}

func (*table) Key(uint32) raftfsm.Key                                        { return 0 }
func (*table) KeyUsedAt(uint32) int64                                        { return 0 }
func (*table) KeyUse(*raftfsm.Record, string, int64, int64) *raftfsm.Command { return nil }
func (*table) Locate(_ []raftfsm.Token, out []raftfsm.Ref) []raftfsm.Ref     { return out }

// backend stands in for the network and the host.
type backend struct {
	// handle works on a request and returns its status. It goes on when the poster has given up, as real ones do.
	handle func(path string) int

	mu sync.Mutex
	// What follows is guarded by mu.
	inFlight, most int
	posts          []endedPost
	handlers       sync.WaitGroup
}

// endedPost is a post that has ended.
type endedPost struct {
	path       string
	start      time.Time
	late, took time.Duration
	// status is 0 if the poster has given up.
	status int
}

func (r *backend) RoundTrip(q *http.Request) (*http.Response, error) {
	due, _ := time.Parse(time.RFC3339, q.Header.Get("Ce-Time"))
	post := endedPost{path: q.URL.RequestURI(), start: time.Now(), late: time.Since(due)}
	status := make(chan int, 1)
	r.mu.Lock()
	r.inFlight++
	r.most = max(r.most, r.inFlight)
	r.handlers.Go(func() { status <- r.handle(q.URL.RequestURI()) })
	r.mu.Unlock()
	select {
	case post.status = <-status:
	case <-q.Context().Done():
	}
	post.took = time.Since(post.start)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.inFlight--
	r.posts = append(r.posts, post)
	if post.status == 0 {
		return nil, q.Context().Err()
	}
	return &http.Response{StatusCode: post.status, Body: http.NoBody}, nil
}

// summary is about some posts.
type summary struct {
	ok, refused, timedOut int
	latest, longest, mean time.Duration
}

// over lets time pass, and sums up the posts that have ended meanwhile and whose paths contain a text.
func (r *backend) over(d time.Duration, text string) summary {
	r.mu.Lock()
	before := len(r.posts)
	r.mu.Unlock()
	time.Sleep(d)
	return r.sumUp(before, text)
}

func (r *backend) sumUp(from int, text string) (s summary) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, post := range r.posts[from:] {
		if !strings.Contains(post.path, text) {
			continue
		}
		switch post.status {
		case http.StatusOK:
			s.ok++
			s.mean += (post.took - s.mean) / time.Duration(s.ok)
		case 0:
			s.timedOut++
		default:
			s.refused++
		}
		s.latest, s.longest = max(s.latest, post.late), max(s.longest, post.took)
	}
	return s
}

// peak is the most posts that were in flight since it was last asked.
func (r *backend) peak() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	most := r.most
	r.most = r.inFlight
	return most
}

// takes is a handler that needs a duration.
func takes(d time.Duration) func(string) int {
	return func(string) int {
		time.Sleep(d)
		return http.StatusOK
	}
}

// pool is a handler with so many workers, for which requests queue.
func pool(workers int, handle func(string) int) func(string) int {
	busy := make(chan struct{}, workers)
	return func(path string) int {
		busy <- struct{}{}
		defer func() { <-busy }()
		return handle(path)
	}
}

// split gives the paths that contain "slow" to one handler, and the rest to another.
func split(slow, rest func(string) int) func(string) int {
	return func(path string) int {
		if strings.Contains(path, "slow") {
			return slow(path)
		}
		return rest(path)
	}
}

// simulation is a receiver and the nodes that post to it.
type simulation struct {
	*backend
	t     *testing.T
	nodes []*simulatedNode
}

type simulatedNode struct {
	*Poster
	tables []*table
	execs  []*executor.Exec
	stop   func()
	// scheduled counts its timers; touched by the test alone.
	scheduled int
}

// simulate runs a parallel subtest in a bubble.
func simulate(t *testing.T, name string, test func(t *testing.T, s *simulation)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			s := &simulation{backend: &backend{}, t: t}
			defer func() {
				for _, n := range s.nodes {
					n.stop()
				}
				s.handlers.Wait()
			}()
			test(t, s)
		})
	})
}

func (s *simulation) addNode(change func(*Config)) *simulatedNode {
	n := &simulatedNode{}
	r := newRig(s.t, func(c *Config) {
		c.Settle = n.settle
		change(c)
	})
	n.Poster = r.Poster
	n.transport.RegisterProtocol("http", s.backend)
	loop := executor.NewLoop(executor.LoopOptions{Sleeper: executor.NewTimerSleeper(), Workers: 2})
	for shard := range uint32(simulatedShards) {
		timers := &table{inFlight: map[uint32]bool{}}
		exec := loop.Add(executor.Options{Table: timers, Shard: shard, Deliverer: n.Poster})
		timers.feed = exec.Feed()
		exec.Lead(1)
		n.tables, n.execs = append(n.tables, timers), append(n.execs, exec)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = loop.Run(ctx) })
	n.stop = func() {
		cancel()
		running.Wait()
		r.stop()
		<-r.ended
	}
	s.nodes = append(s.nodes, n)
	return n
}

func (n *simulatedNode) settle(_ context.Context, c *raftfsm.Command) error {
	var shard, slot uint32
	if _, err := fmt.Sscanf(c.GetComplete().GetId()+c.GetRetry().GetId(), "%d/%d", &shard, &slot); err != nil {
		return err
	}
	n.tables[shard].settle(slot, c.GetComplete() != nil)
	return nil
}

// schedule spreads timers over the shards that are due now. In their path, # becomes a number and @ a word.
func (n *simulatedNode) schedule(count int, path string, change ...func(*raftfsm.Record)) {
	now := time.Now().UnixMilli()
	for range count {
		n.scheduled++
		number := fmt.Sprint(n.scheduled)
		word := strings.Map(func(digit rune) rune { return digit - '0' + 'a' }, number)
		url := simulatedHost + strings.ReplaceAll(strings.ReplaceAll(path, "#", number), "@", word)
		shard := n.scheduled % simulatedShards
		r := raftfsm.Record{
			Namespace: "default", ID: fmt.Sprint(shard), Queue: raftfsm.WebhookQueue(simulatedHost + ":80"), Revision: 1,
			Due: now, NextDue: now, Created: now, Retry: raftfsm.RetryPolicy{Lease: 30_000}, Extra: &logv1.Extra{Webhook: url},
		}
		for _, apply := range change {
			apply(&r)
		}
		n.tables[shard].schedule(r)
	}
}

// trickle schedules timers one by one, and waits for an interval after each.
func (n *simulatedNode) trickle(count int, interval time.Duration, path string) {
	for range count {
		n.schedule(1, path)
		time.Sleep(interval)
	}
}

// lapsed reports whether a lease has ended.
func (n *simulatedNode) lapsed() bool {
	return slices.ContainsFunc(n.execs, func(e *executor.Exec) bool { return e.Stats().Lapsed > 0 })
}

func fixed(concurrency int) func(*Config) { return func(c *Config) { c.Concurrency = concurrency } }

func auto(c *Config) { c.AutoConcurrency = true }
