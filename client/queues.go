package client

import (
	"context"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/proto/input"
)

// QueueSettings limit a queue's deliveries. Timers beyond a limit wait in order. A nil field is not set, or is left
// unchanged, and 0 removes a limit. Write values as new(200) and new("5/s").
//
// Per-key limits are exact if the key is the hash tag of its timers, as "customer-7" is of "{customer-7}/mail-1".
type QueueSettings struct {
	// Concurrency is how many deliveries may be in flight in the whole cluster. PerKeyConcurrency is the same for each
	// key; a key that is not a hash tag has that limit on each node.
	Concurrency, PerKeyConcurrency *int
	// PerKeyRate is the rate at which a key's deliveries start, evenly spaced: "5/s", "100/m", "1/10m".
	PerKeyRate *string
	// Rate is the same for all deliveries of the queue together, in the whole cluster.
	Rate *string
}

// Queue is the state of a queue. Webhooks form queues too, named by their scheme, host and port.
type Queue struct {
	Name string
	// Timers counts the unfinished timers. Ready counts those that are due and waiting, and InFlight those that are
	// with consumers. Dead counts the dead letters.
	Timers, Ready, InFlight, Dead int64
	Consumers                     int
	// Overdue is how long the oldest of the ready timers has waited.
	Overdue time.Duration
	QueueSettings
	Paused bool
	// PausedUntil is when the pause ends by itself; zero if it does not.
	PausedUntil time.Time
	// Failing and Missed count the timers whose Health says so.
	Failing, Missed int64
}

// converted converts a value that may be nil.
func converted[A, B any](a *A, of func(A) B) *B {
	if a == nil {
		return nil
	}
	return new(of(*a))
}

func queueOf(pb *carillonv1.Queue) Queue {
	queue := Queue{
		Name:        pb.GetName(),
		Timers:      pb.GetTimers(),
		Ready:       pb.GetReady(),
		InFlight:    pb.GetInFlight(),
		Dead:        pb.GetDead(),
		Consumers:   int(pb.GetConsumers()),
		Overdue:     pb.GetOverdue().AsDuration(),
		Paused:      pb.GetPaused(),
		PausedUntil: timeOf(pb.GetPausedUntil()),
		Failing:     pb.GetFailing(),
		Missed:      pb.GetMissed(),
	}
	if settings := pb.GetSettings(); settings != nil {
		toInt := func(n int32) int { return int(n) }
		queue.QueueSettings = QueueSettings{
			Concurrency:       converted(settings.Concurrency, toInt),
			PerKeyConcurrency: converted(settings.PerKeyConcurrency, toInt),
			PerKeyRate:        settings.PerKeyRate,
			Rate:              settings.Rate,
		}
	}
	return queue
}

// Queues lists the queues that have timers, workers or settings, by name.
func (c *Client) Queues(ctx context.Context) ([]Queue, error) {
	var all []*carillonv1.Queue
	for cursor := ""; ; {
		page, err := read(ctx, c, "list queues", "", onService(carillonv1.NewQueuesClient, carillonv1.QueuesClient.List),
			&carillonv1.ListQueuesRequest{Namespace: c.cfg.Namespace, Cursor: cursor})
		if err != nil {
			return nil, err
		}
		all = append(all, page.GetQueues()...)
		cursor = page.GetNextCursor()
		if cursor == "" {
			return each(all, queueOf), nil
		}
	}
}

// SetQueue changes the settings that are not nil.
func (c *Client) SetQueue(ctx context.Context, name string, s QueueSettings) (Queue, error) {
	method := onService(carillonv1.NewQueuesClient, carillonv1.QueuesClient.Set)
	pb, err := write(ctx, c, "set queue", "", method, &carillonv1.SetQueueRequest{
		Namespace: c.cfg.Namespace,
		Queue:     name,
		Settings: &carillonv1.QueueSettings{
			Concurrency:       converted(s.Concurrency, int32Of),
			PerKeyConcurrency: converted(s.PerKeyConcurrency, int32Of),
			PerKeyRate:        s.PerKeyRate,
			Rate:              s.Rate,
		},
	})
	queue := queueOf(pb)
	if err == nil {
		err = s.checkKept(queue)
	}
	return queue, err
}

// checkKept fails if a node has dropped a setting that it does not know, as older versions do without an error.
func (s QueueSettings) checkKept(queue Queue) error {
	if s.Rate == nil || *s.Rate == "" || queue.Rate != nil {
		return nil
	}
	if gap, err := input.Rate(*s.Rate); err == nil && gap == 0 {
		return nil // the limit was to be removed
	}
	return wrap("set queue", queue.Name, &NotSupportedError{Field: "rate"})
}

// PauseQueue stops a queue's deliveries for d, or with 0 until ResumeQueue. Its timers do not change, and new ones are
// accepted.
func (c *Client) PauseQueue(ctx context.Context, name string, d time.Duration) (Queue, error) {
	pb, err := write(ctx, c, "pause queue", "", onService(carillonv1.NewQueuesClient, carillonv1.QueuesClient.Pause),
		&carillonv1.PauseQueueRequest{Namespace: c.cfg.Namespace, Queue: name, For: optional(d)})
	return queueOf(pb), err
}

// ResumeQueue ends the pause of a queue. Timers that were paused individually stay paused.
func (c *Client) ResumeQueue(ctx context.Context, name string) (Queue, error) {
	pb, err := write(ctx, c, "resume queue", "", onService(carillonv1.NewQueuesClient, carillonv1.QueuesClient.Resume),
		&carillonv1.ResumeQueueRequest{Namespace: c.cfg.Namespace, Queue: name})
	return queueOf(pb), err
}
