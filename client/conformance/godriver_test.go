package conformance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/client"
)

// arguments are those of all operations, under the names that the scenarios use.
type arguments struct {
	ID, Queue, Payload, Cron, Zone, Except string
	After, Every, Lease, Backoff           duration
	At, Start                              time.Time
	Count                                  int64
	Plan                                   bool
	MaxAttempts                            int      `json:"max_attempts"`
	MaxWait                                duration `json:"max_wait"`
	IfExists                               string   `json:"if_exists"`
	RequestID                              string   `json:"request_id"`
	ExpectedRevision                       int64    `json:"expected_revision"`

	KeepRuns      int      `json:"keep_runs"`
	SucceedWithin duration `json:"succeed_within"`
	Notify, Rate  string

	Search, Sort               string
	Failing, Missed, Recurring bool
	NewestFirst                bool `json:"newest_first"`

	Timers               []arguments
	IDs, Days            []string
	Name, Action, Prefix string

	Namespace, Token, TLS string
	TokenFile             string `json:"token_file"`

	Concurrency  int
	ExtendFor    duration `json:"extend_for"`
	DrainTimeout duration `json:"drain_timeout"`
}

func (a arguments) timer() client.Timer {
	return client.Timer{
		ID:      a.ID,
		Due:     a.At,
		After:   time.Duration(a.After),
		Queue:   a.Queue,
		Payload: []byte(a.Payload),
		Retry: client.RetryPolicy{
			Lease:          time.Duration(a.Lease),
			InitialBackoff: time.Duration(a.Backoff),
			MaxAttempts:    a.MaxAttempts,
		},
		Repeat: client.Repeat{
			Every:    time.Duration(a.Every),
			Cron:     a.Cron,
			Zone:     a.Zone,
			Except:   a.Except,
			Start:    a.Start,
			MaxCount: a.Count,
		},
		IfExists:         map[string]client.IfExists{"keep": client.Keep, "replace": client.Replace}[a.IfExists],
		RequestID:        a.RequestID,
		ExpectedRevision: a.ExpectedRevision,
		KeepRuns:         a.KeepRuns,
		SucceedWithin:    time.Duration(a.SucceedWithin),
		Notify:           a.Notify,
	}
}

// goDriver is the driver of the Go SDK, from one connect to the next.
type goDriver struct {
	config   client.Config
	client   *client.Client // nil before the first call: the other SDKs connect only then
	stop     context.CancelFunc
	released chan struct{}
	release  func()

	mu      sync.Mutex
	worker  any           // the result of the operation "worker"; guarded by mu
	handled []handlerCall // guarded by mu
	log     []byte        // guarded by mu
}

func serveGoDriver(in io.Reader, out io.Writer) {
	var d *goDriver
	for requests := json.NewDecoder(in); requests.More(); {
		var request struct {
			Op   string
			Args arguments
		}
		if err := requests.Decode(&request); err != nil {
			panic(err)
		}
		var result any
		var err error
		if request.Op == "connect" {
			d.close()
			d = newGoDriver(request.Args)
		} else {
			result, err = d.perform(request.Op, request.Args)
		}
		if err != nil {
			result = failure(err)
		}
		fmt.Fprintln(out, asJSON(result))
	}
}

func newGoDriver(a arguments) *goDriver {
	d := &goDriver{stop: func() {}, released: make(chan struct{}), handled: []handlerCall{}}
	d.release = sync.OnceFunc(func() { close(d.released) })
	d.config = client.Config{
		Addrs:     strings.Split(os.Getenv("CARILLON_ADDR"), ","),
		Namespace: a.Namespace,
		Token:     os.Getenv("CARILLON_TOKEN"),
		TLS:       os.Getenv("CARILLON_TLS"),
		Logger:    slog.New(slog.NewTextHandler(d, nil)),
	}
	switch {
	case a.Token != "":
		d.config.Token = a.Token
	case a.TLS != "":
		d.config.TLS = a.TLS
	case a.TokenFile != "":
		d.config.TokenSource = func(context.Context) (string, error) {
			token, err := os.ReadFile(a.TokenFile)
			return string(token), err
		}
	}
	return d
}

func (d *goDriver) close() {
	if d != nil && d.client != nil {
		d.release()
		d.stop()
		d.client.Close()
	}
}

// Write takes the SDK's log.
func (d *goDriver) Write(line []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.log = append(d.log, line...)
	return len(line), nil
}

func (d *goDriver) perform(op string, a arguments) (any, error) {
	switch op {
	case "work":
		d.work(a)
		return nil, nil
	case "stop":
		d.stop()
		return nil, nil
	case "release":
		d.release()
		return nil, nil
	case "worker", "handled", "log":
		d.mu.Lock()
		defer d.mu.Unlock()
		return map[string]any{"worker": d.worker, "handled": slices.Clone(d.handled), "log": string(d.log)}[op], nil
	}
	if err := d.dial(); err != nil {
		return nil, err
	}
	return callOnTimers(context.Background(), d.client, op, a)
}

func (d *goDriver) dial() (err error) {
	if d.client == nil {
		d.client, err = client.Dial(context.Background(), d.config)
	}
	return err
}

func (d *goDriver) work(a arguments) {
	report := func(state any, err error) {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.worker = state
		if err != nil {
			d.worker = failure(err)
		}
	}
	err := d.dial()
	report("running", err)
	if err != nil {
		return
	}
	ctx, stop := context.WithCancel(context.Background())
	d.stop = stop
	options := client.WorkOptions{
		Concurrency:  a.Concurrency,
		ExtendFor:    time.Duration(a.ExtendFor),
		DrainTimeout: time.Duration(a.DrainTimeout),
	}
	go func() { report("ended", d.client.Work(ctx, "q", d.handle, options)) }()
}

func (d *goDriver) handle(ctx context.Context, delivery client.Delivery) error {
	d.mu.Lock()
	d.handled = append(d.handled, handlerCall{
		ID:      delivery.ID,
		Attempt: delivery.Attempt,
		Key:     delivery.DedupKey(),
		Early:   time.Now().Before(delivery.Due),
	})
	d.mu.Unlock()
	actions := strings.Fields(string(delivery.Payload))
	delivery.SetNote(fmt.Sprint("ü", delivery.Attempt))
	switch actions[min(delivery.Attempt, len(actions))-1] {
	case "long":
		delivery.SetNote(strings.Repeat("ü", 300))
	case "fail":
		return errors.New("failed")
	case "retry":
		return client.RetryAfter(errors.New("again"), 0)
	case "refuse":
		return client.Refuse(errors.New("never"))
	case "slow":
		// The duration is the scenario's workload. Nothing waits for it to synchronize.
		working, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		defer cancel()
		<-working.Done()
	case "hold":
		<-d.released
	}
	return nil
}

func callOnTimers(ctx context.Context, c *client.Client, op string, a arguments) (any, error) {
	switch op {
	case "schedule":
		return scheduled(c.Schedule(ctx, a.timer()))
	case "touch":
		return scheduled(c.Touch(ctx, a.timer(), client.Touch{MaxWait: time.Duration(a.MaxWait)}))
	case "apply":
		if a.Plan {
			return scheduled(c.Plan(ctx, a.timer()))
		}
		return scheduled(c.Apply(ctx, a.timer()))
	case "reschedule":
		return scheduled(c.Reschedule(ctx, a.ID, client.Move{Due: a.At}))
	case "pause":
		return scheduled(c.Pause(ctx, a.ID, client.Pause{}))
	case "resume":
		return scheduled(c.Resume(ctx, a.ID, client.Change{}))
	case "fire":
		return scheduled(c.FireNow(ctx, a.ID, client.Change{}))
	case "cancel":
		result, err := c.CancelDetail(ctx, client.Cancellation{ID: a.ID})
		return result.Outcome.String(), err
	case "get":
		t, err := c.Get(ctx, a.ID)
		return map[string]any{
			"state":    t.State.String(),
			"due":      t.Due.UnixMilli(),
			"payload":  string(t.Payload),
			"retrying": t.Retrying,
			"failing":  t.Failing,
			"missed":   t.Missed.Reason,
		}, err
	case "explain":
		explanation, err := c.Explain(ctx, a.ID)
		return each(explanation.Events, func(e client.Event) string { return e.Kind }), err
	}
	return callOnLists(ctx, c, op, a)
}

func callOnLists(ctx context.Context, c *client.Client, op string, a arguments) (any, error) {
	id := func(t client.TimerStatus) any { return t.ID }
	switch op {
	case "count":
		return c.Count(ctx, client.CountQuery{})
	case "list":
		return collect(c.List(ctx, client.ListQuery{
			Prefix: a.Prefix,
			Filter: client.Filter{Search: a.Search, Failing: a.Failing, Missed: a.Missed, Recurring: a.Recurring},
			Sort:   map[string]client.Sort{"due": client.SortByDue}[a.Sort],
		}), id)
	case "finished":
		return collect(c.Finished(ctx, client.FinishedQuery{Search: a.Search, Queue: a.Queue}), id)
	case "runs":
		history, err := c.Runs(ctx, a.ID)
		return each(history.Runs, func(r client.Run) any {
			return map[string]any{"outcome": r.Outcome.String(), "attempts": r.Attempts, "note": r.Note}
		}), err
	case "error_groups":
		groups, err := c.ErrorGroups(ctx, client.DeadQuery{Search: a.Search})
		return each(groups, func(g client.ErrorGroup) any { return map[string]any{"name": g.Name, "count": g.Count} }), err
	case "notices":
		return notices(ctx, c)
	}
	return callOnMany(ctx, c, op, a)
}

func notices(ctx context.Context, c *client.Client) (any, error) {
	parsed := []any{}
	for timer, err := range c.List(ctx, client.ListQuery{Filter: client.Filter{Queue: "ops"}}) {
		if err != nil {
			return nil, err
		}
		n, err := client.ParseNotice(timer.Payload)
		if err != nil {
			return nil, err
		}
		parsed = append(parsed, map[string]any{"kind": n.Kind, "id": n.ID, "failures": n.FailuresInARow, "cause": n.Error + n.Reason})
	}
	return parsed, nil
}

func callOnMany(ctx context.Context, c *client.Client, op string, a arguments) (any, error) {
	timers := each(a.Timers, arguments.timer)
	cancellations := each(a.IDs, func(id string) client.Cancellation { return client.Cancellation{ID: id} })
	switch op {
	case "schedule_batch":
		results, _ := c.ScheduleBatch(ctx, timers) // each result has its own error
		return each(results, func(r client.ScheduleResult) string { return reasonOr("ok", r.Err) }), nil
	case "cancel_batch":
		results, _ := c.CancelBatch(ctx, cancellations) // as above
		return each(results, func(r client.CancelResult) string { return reasonOr(r.Outcome.String(), r.Err) }), nil
	case "schedule_atomic":
		return c.ScheduleAtomic(ctx, timers)
	case "cancel_atomic":
		return c.CancelAtomic(ctx, cancellations)
	case "dead_letters":
		query := client.DeadQuery{Search: a.Search, NewestFirst: a.NewestFirst}
		return collect(c.DeadLetters(ctx, query), func(l client.DeadLetter) any {
			return map[string]any{
				"id":         l.Timer.ID,
				"attempts":   l.Attempts,
				"reason":     l.Reason.String(),
				"last_error": l.LastError,
			}
		})
	case "redrive":
		return c.Redrive(ctx, client.Letters{All: true})
	case "purge":
		return c.Purge(ctx, client.Letters{All: true, Search: a.Search})
	case "set_queue":
		queue, err := c.SetQueue(ctx, a.Queue, client.QueueSettings{Rate: &a.Rate})
		return queue.Rate, err
	case "pause_queue":
		return c.PauseQueue(ctx, a.Queue, 0)
	case "resume_queue":
		return c.ResumeQueue(ctx, a.Queue)
	case "list_workers":
		list, err := c.ListWorkers(ctx, a.Queue)
		workers := []any{}
		for _, w := range list.Workers {
			workers = append(workers, map[string]any{"queue": w.Queue, "name": w.Name, "deliveries": w.Deliveries})
		}
		return workers, err
	case "set_calendar":
		return c.PutCalendar(ctx, client.Calendar{Name: a.Name, Days: a.Days})
	case "run_job":
		job, err := c.StartJob(ctx, client.Bulk{Action: a.Action, Prefix: a.Prefix})
		if err == nil {
			job, err = c.AwaitJob(ctx, job, func(client.Job) {})
		}
		return map[string]any{"changed": job.Changed}, err
	}
	return nil, fmt.Errorf("invalid operation %q", op)
}

func scheduled(s client.Scheduled, err error) (any, error) {
	return map[string]any{"due": s.Due.UnixMilli(), "revision": s.Revision, "kept": s.Kept, "effect": s.Effect.String()}, err
}

func failure(err error) any {
	return map[string]any{"error": client.Reason(err), "message": err.Error()}
}

func reasonOr(success string, err error) string {
	if err != nil {
		return client.Reason(err)
	}
	return success
}

func each[A, B any](items []A, convert func(A) B) []B {
	converted := make([]B, len(items))
	for i, item := range items {
		converted[i] = convert(item)
	}
	return converted
}

func collect[T any](items iter.Seq2[T, error], convert func(T) any) (any, error) {
	converted := []any{}
	for item, err := range items {
		if err != nil {
			return nil, err
		}
		converted = append(converted, convert(item))
	}
	return converted, nil
}
