package workload

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/judge"
)

// Change is a change of a timer that was accepted, or whose outcome is unknown.
type Change struct {
	ID     string `json:"id"`
	Number int    `json:"number"` // of the change in the run
	// Kind is replace, move or cancel.
	Kind     string `json:"kind"`
	Revision int64  `json:"revision"` // 0 if the outcome is unknown
	// Names is the number of the change that gave the timer the revision that this one expected, Expected that
	// revision; 0 if it expected none.
	Names    int   `json:"names,omitempty"`
	Expected int64 `json:"expected,omitempty"`
}

// Guards has several callers change the same timers, each guarded by the revision that it saw last. The timers stay
// pending, so a Workload that is to be drained needs another namespace.
type Guards struct {
	Clients []*client.Client
	Seed    uint64
	// Timers is how many timers are changed, Callers by how many callers each.
	Timers, Callers int
	// Rest is how long a caller waits at most between two turns.
	Rest time.Duration

	mu      sync.Mutex
	changes []Change          // guarded by mu
	seen    map[string]Change // guarded by mu: the last change of each timer that a caller saw
}

// Run changes timers until ctx ends, and waits for the calls under way. It returns the violations.
func (g *Guards) Run(ctx context.Context) (violations []judge.Violation) {
	g.changes, g.seen = nil, map[string]Change{}
	var callers sync.WaitGroup
	for i := range g.Timers * g.Callers {
		random := rand.New(rand.NewPCG(g.Seed, uint64(10+i)))
		callers.Go(func() {
			for ctx.Err() == nil {
				g.turn(random, fmt.Sprintf("guarded-%02d", i%g.Timers), g.Clients[i%len(g.Clients)])
				_ = pause(ctx, time.Duration(random.Int64N(int64(g.Rest)))) // else the loop ends
			}
		})
	}
	callers.Wait()
	for _, text := range judgeChanges(g.changes) {
		violations = append(violations, judge.Violation{Promise: "P5 one timer, one state", Text: text})
	}
	return violations
}

// turn makes a change that is guarded by what was seen last, or replaces the timer twice in one batch.
func (g *Guards) turn(random *rand.Rand, id string, c *client.Client) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	last := g.last(id)
	if last.Revision == 0 || random.IntN(4) == 0 {
		if last = g.twice(ctx, id, c); last.Revision == 0 || random.IntN(2) == 0 {
			return
		} // else as one who has read the first answer alone
	}
	one, err := Change{ID: id, Names: last.Number, Expected: last.Revision}, error(nil)
	switch random.IntN(3) {
	case 0:
		var s client.Scheduled
		timer := guardTimer(id)
		timer.ExpectedRevision = last.Revision
		s, err = c.Schedule(ctx, timer)
		one.Kind, one.Revision = "replace", s.Revision
	case 1:
		var s client.Scheduled
		s, err = c.Reschedule(ctx, id, client.Move{After: time.Hour, ExpectedRevision: last.Revision})
		one.Kind, one.Revision = "move", s.Revision
	default:
		var s client.CancelResult
		s, err = c.CancelDetail(ctx, client.Cancellation{ID: id, ExpectedRevision: last.Revision})
		one.Kind, one.Revision = "cancel", s.Revision
	}
	g.note(one, err)
}

func guardTimer(id string) client.Timer {
	return client.Timer{ID: id, After: time.Hour, Queue: queue, IfExists: client.Replace}
}

// twice replaces a timer twice in one batch, and returns the first of the two changes.
func (g *Guards) twice(ctx context.Context, id string, c *client.Client) Change {
	one := Change{ID: id, Kind: "replace"}
	results, err := c.ScheduleBatch(ctx, []client.Timer{guardTimer(id), guardTimer(id)})
	if len(results) < 2 {
		return g.note(one, err)
	}
	second := one
	one.Revision, second.Revision = results[0].Revision, results[1].Revision
	first := g.note(one, results[0].Err)
	g.note(second, results[1].Err)
	return first
}

func (g *Guards) last(id string) Change {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.seen[id]
}

// note keeps a change, unless it is certain that it was not made, and returns it with its number.
func (g *Guards) note(c Change, err error) Change {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch outcome, _ := OutcomeOf(err); outcome {
	case judge.Failed:
		if g.seen[c.ID].Revision == c.Expected {
			delete(g.seen, c.ID) // it is out of date
		}
		return Change{}
	case judge.Unknown:
		c.Revision = 0
	}
	c.Number = len(g.changes) + 1
	g.changes = append(g.changes, c)
	if g.seen[c.ID] = c; c.Kind == "cancel" {
		delete(g.seen, c.ID)
	}
	return c
}

// judgeChanges returns what must not be: two changes of a timer with one revision, and a guarded change of a timer that had been changed
// since the revision which it named. Cancels of a timer that is cancelled have the revision of the first.
func judgeChanges(changes []Change) (violations []string) {
	timers := map[string][]Change{}
	for _, c := range changes {
		timers[c.ID] = append(timers[c.ID], c)
	}
	for _, id := range slices.Sorted(maps.Keys(timers)) {
		of := timers[id]
		unknown := slices.ContainsFunc(of, func(c Change) bool { return c.Revision == 0 && c.Kind == "cancel" })
		of = slices.DeleteFunc(of, func(c Change) bool { return c.Revision == 0 })
		slices.SortStableFunc(of, func(a, b Change) int { return cmp.Compare(a.Revision, b.Revision) })
		var before Change // the last with a lower revision
		for from := 0; from < len(of); {
			to := from + 1
			for to < len(of) && of[to].Revision == of[from].Revision {
				to++
			}
			violations = append(violations, judgeRevision(of[from:to], before, unknown)...)
			before, from = of[to-1], to
		}
	}
	return violations
}

// judgeRevision judges the changes of a timer that have one revision; unknown says that cancels of it have an unknown outcome.
func judgeRevision(same []Change, before Change, unknown bool) (violations []string) {
	cancels := 0
	fits := func(c Change) bool { return c.Names == 0 || c.Expected == before.Revision && c.Names == before.Number }
	for _, c := range same {
		if c.Kind == "cancel" {
			cancels++
		} else if !fits(c) {
			violations = append(violations, fmt.Sprintf("%s: %+v hit what it did not name, %+v", c.ID, c, before))
		}
	}
	if len(same) > 1 && cancels < len(same) {
		violations = append(violations, fmt.Sprintf("%s: changes share a revision: %+v", same[0].ID, same))
	}
	if cancels > 0 && !unknown && !slices.ContainsFunc(same, func(c Change) bool { return c.Kind == "cancel" && fits(c) }) {
		violations = append(violations, fmt.Sprintf("%s: %+v hit what it did not name, %+v", same[0].ID, same, before))
	}
	return violations
}
