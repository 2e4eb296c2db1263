package model

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/bubble"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// Features are what a run can mix: settings of timers and queues, calls, and the events from "stop" on.
var Features = []string{
	"recurring", "touch", "apply", "windows", "misfire", "overlap", "children", "calendars", "keys", "concurrency", "rates",
	"priorities", "at-most-once", "expiry", "dead-letters", "pauses", "queue-pauses", "jobs", "quotas", "deletion", "request-ids",
	"local-times", "lapses", "streams", "new-limits", "runs", "deadlines", "notices", "defaults", "queue-rates", "webhooks",
	"races",
	"stop", "kill", "power", "restart", "blackout", "snapshot", "split", "restore", "merge", "import", "fault-races",
}

// Config describes one run.
type Config struct {
	// Seed decides the steps, as far as they do not depend on what is due when.
	Seed  uint64
	Steps int
	// Features are some of the package's Features. Without any, the seed chooses.
	Features []string
	// Log gets the lines of all nodes, from many goroutines.
	Log io.Writer
}

// Difference is the error of a run in which the cluster has not done what the model says.
type Difference struct {
	Config
	// What says how the two differ. History has the steps that led there, a line each.
	What    string
	History []string
}

func (d *Difference) Error() string {
	return fmt.Sprintf("%s\n\nseed %d with %s: %s", strings.Join(d.History, "\n"), d.Seed, strings.Join(d.Features, ","), d.What)
}

// step is one thing that a run can do to a tenant. It changes the cluster and the model, and checks the cluster's answers.
type step struct {
	name string
	// feature must be part of the run; empty for a step of every run.
	feature string
	// weight is how often the step is taken, compared with the others.
	weight int
	take   func(ctx context.Context, r *run, t *tenant) error
}

var steps = []step{
	{name: "schedule", weight: 20, take: schedule},
	{name: "cancel", weight: 3, take: cancel},
	{name: "reschedule", weight: 3, take: reschedule},
	{name: "fire", weight: 2, take: fireNow},
	{name: "receive", weight: 14, take: receive},
	{name: "answer", weight: 8, take: answer},
	{name: "drain", weight: 2, take: drain},
	{name: "query", weight: 3, take: query},
	{name: "wait", weight: 6, take: wait},
	{name: "work", feature: "streams", weight: 5, take: work},
	{name: "lapse", feature: "lapses", weight: 3, take: lapse},
	{name: "touch", feature: "touch", weight: 8, take: touch},
	{name: "apply", feature: "apply", weight: 10, take: apply},
	{name: "schedule", feature: "children", weight: 1, take: scheduleParent},
	{name: "pause", feature: "pauses", weight: 6, take: pause},
	{name: "resume", feature: "pauses", weight: 4, take: resume},
	{name: "redrive", feature: "dead-letters", weight: 2, take: redrive},
	{name: "repeat", feature: "request-ids", weight: 3, take: repeatRequest},
	{name: "calendar", feature: "calendars", weight: 2, take: changeCalendar},
	{name: "queue", feature: "queue-pauses", weight: 3, take: toggleQueue},
	{name: "limit", feature: "keys", weight: 2, take: limitKeys},
	{name: "limit", feature: "concurrency", weight: 1, take: limitQueue},
	{name: "limit", feature: "rates", weight: 1, take: limitRate},
	{name: "limit", feature: "queue-rates", weight: 2, take: limitQueueRate},
	{name: "defaults", feature: "defaults", weight: 2, take: changeDefaults},
	{name: "notices", feature: "notices", weight: 2, take: takeNotices},
	{name: "outage", feature: "notices", weight: 2, take: outage},
	{name: "quota", feature: "quotas", weight: 1, take: changeQuota},
	{name: "job", feature: "jobs", weight: 4, take: startJob},
	{name: "undo", feature: "jobs", weight: 3, take: undoJob},
	{name: "delete", feature: "deletion", weight: 1, take: deleteNamespace},
	{name: "post", feature: "webhooks", weight: 3, take: postWebhooks},
	{name: "hold", feature: "webhooks", weight: 1, take: holdPath},
	{name: "race", feature: "races", weight: 8, take: race},
}

// stepsPerEvent is how many steps lie between two events.
const stepsPerEvent = 25

// run is the state of one seed. One goroutine uses it.
type run struct {
	Config
	random   *rand.Rand
	world    *bubble.World
	cluster  *cluster
	tenants  []*tenant
	receiver *receiver
	// latency is how long a message takes between two hosts.
	latency time.Duration
	// farMoves says whether a far timer has been to a disk and back.
	farMoves local.FarMoves
	// upcoming are the events that have not had their turn in this round.
	upcoming []step
	// requests can be repeated.
	requests []request
	// names counts the names that were made, retries the calls that were repeated.
	names, retries int
	current        string
	history        []string
}

// Run starts a cluster and takes the steps. It must be called in a new bubble of testing/synctest. Its error is a
// *Difference unless the run could not begin.
func Run(ctx context.Context, c Config) error {
	r := &run{Config: c, random: rand.New(rand.NewPCG(c.Seed, 0))}
	if err := r.chooseFeatures(); err != nil {
		return err
	}
	time.Sleep(r.drawStart())
	r.world = bubble.NewWorld(c.Seed, c.Log, slog.LevelInfo)
	r.latency = pick(r, 200*time.Microsecond, time.Millisecond, 3*time.Millisecond)
	var err error
	r.receiver, err = startReceiver(r.world)
	if err != nil {
		return fmt.Errorf("start the receiver of webhooks: %w", err)
	}
	defer r.receiver.close()
	r.cluster, err = r.startCluster(ctx, pick(r, 2, 4))
	defer func() { r.cluster.close() }() // a restore replaces it
	if err != nil {
		return fmt.Errorf("start the cluster: %w", err)
	}
	if err := r.takeSteps(ctx); err != nil {
		return &Difference{Config: r.Config, What: err.Error(), History: r.history}
	}
	return nil
}

// drawStart is how long after the bubble's first midnight the run begins. Some runs begin so late that they see the next day.
func (r *run) drawStart() time.Duration {
	const years = 26 * 365 * day
	timeOfDay := r.random.Int64N(day)
	if r.chance(0.2) {
		timeOfDay = day - r.random.Int64N(minute)
	}
	return duration(years + timeOfDay)
}

func (r *run) chooseFeatures() error {
	for _, feature := range r.Features {
		if !slices.Contains(Features, feature) {
			return fmt.Errorf("invalid feature %q: expected one of %s", feature, strings.Join(Features, ", "))
		}
	}
	if len(r.Features) > 0 {
		return nil
	}
	chooser := rand.New(rand.NewPCG(r.Seed, 1)) // its own, so that naming the same features gives the same steps
	share := 0.3 + 0.6*chooser.Float64()
	for _, feature := range Features {
		if chooser.Float64() < share {
			r.Features = append(r.Features, feature)
		}
	}
	return nil
}

func (r *run) takeSteps(ctx context.Context) error {
	for range 2 {
		t := r.drawTenant()
		r.tenants = append(r.tenants, t)
		if err := r.setUp(ctx, t); err != nil {
			return err
		}
	}
	for i := 1; i <= r.Steps; i++ {
		next := r.drawStep()
		if i%stepsPerEvent == 0 {
			next = r.drawEvent()
		}
		// Most steps go to one tenant, so that they meet there. The other shows that tenants do not disturb each other.
		t := r.tenants[0]
		if r.chance(0.15) {
			t = r.tenants[1]
		}
		if err := r.take(ctx, i, next, t); err != nil {
			return err
		}
	}
	for _, t := range r.tenants {
		if err := r.take(ctx, r.Steps+1, step{name: "drain", take: drain}, t); err != nil {
			return err
		}
	}
	if r.has("webhooks") {
		if err := r.take(ctx, r.Steps+1, step{name: "hold", take: holdPath}, r.tenants[0]); err != nil {
			return err
		}
	}
	if err := r.compareReplicas(ctx); err != nil {
		return fmt.Errorf("after the last step: %w", err)
	}
	return r.moveFarTimers(ctx)
}

func (r *run) take(ctx context.Context, number int, s step, t *tenant) error {
	r.current = fmt.Sprintf("%d %s", number, s.name)
	if err := s.take(ctx, r, t); err != nil {
		return fmt.Errorf("in step %s: %w", r.current, err)
	}
	if err := r.receiver.differences(); err != nil {
		return fmt.Errorf("by the end of step %s: %w", r.current, err)
	}
	for _, t := range r.tenants {
		if err := r.compare(ctx, t); err != nil {
			return fmt.Errorf("after step %s, in %s: %w", r.current, t.namespace, err)
		}
	}
	return nil
}

func (r *run) drawStep() step {
	var lots []step
	for _, s := range steps {
		if s.feature == "" || r.has(s.feature) {
			lots = append(lots, slices.Repeat([]step{s}, s.weight)...)
		}
	}
	return pick(r, lots...)
}

// drawEvent takes the run's events in rounds, so that a short run has them all.
func (r *run) drawEvent() step {
	if len(r.upcoming) == 0 {
		r.upcoming = slices.DeleteFunc(slices.Clone(events), func(s step) bool { return !r.has(s.feature) })
	}
	if len(r.upcoming) == 0 {
		return r.drawStep()
	}
	i := r.random.IntN(len(r.upcoming))
	event := r.upcoming[i]
	r.upcoming = slices.Delete(r.upcoming, i, i+1)
	return event
}

func (r *run) has(feature string) bool { return slices.Contains(r.Features, feature) }

func (r *run) chance(p float64) bool { return r.random.Float64() < p }

// uses says with a probability that a step uses a feature, if the run has it.
func (r *run) uses(feature string, p float64) bool { return r.has(feature) && r.chance(p) }

func pick[T any](r *run, choices ...T) T { return choices[r.random.IntN(len(choices))] }

// newName returns a name that the run has not used.
func (r *run) newName(kind string) string {
	r.names++
	return fmt.Sprintf("%s-%d", kind, r.names)
}

// note adds a line to the history.
func (r *run) note(format string, args ...any) {
	r.history = append(r.history, fmt.Sprintf("%s %s: %s", show(now()), r.current, fmt.Sprintf(format, args...)))
}
