package queues

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/node/internal/limits"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/convert"
)

const (
	maxConcurrency = 1_000_000
	// maxRateBytes bounds the text of a rate, which is stored as it was given.
	maxRateBytes = 32
	// minGap and maxGap bound the time between two deliveries that a rate asks for.
	minGap   = time.Millisecond
	maxGap   = 24 * time.Hour
	maxPause = raftfsm.MaxAheadMillis * time.Millisecond
)

// Set changes the limits that the request sets, and leaves the others. A zero removes a limit.
func (s *Service) Set(ctx context.Context, r *carillonv1.SetQueueRequest) (*carillonv1.Queue, error) {
	given := r.Settings
	if given == nil {
		given = &carillonv1.QueueSettings{}
	}
	if err := checkConcurrency("concurrency", given.GetConcurrency()); err != nil {
		return nil, err
	}
	if err := checkConcurrency("per_key_concurrency", given.GetPerKeyConcurrency()); err != nil {
		return nil, err
	}
	perKeyRate, err := storedRate("per_key_rate", given.GetPerKeyRate())
	if err != nil {
		return nil, err
	}
	rate, err := storedRate("rate", given.GetRate())
	if err != nil {
		return nil, err
	}
	return s.update(ctx, convert.Namespace(r.Namespace), r.Queue, func(queue *logv1.Queue) {
		if given.Concurrency != nil {
			queue.Concurrency = *given.Concurrency
		}
		if given.PerKeyConcurrency != nil {
			queue.PerKeyConcurrency = *given.PerKeyConcurrency
		}
		if given.PerKeyRate != nil {
			queue.PerKeyRate = perKeyRate
		}
		if given.Rate != nil {
			queue.Rate = rate
		}
	})
}

func checkConcurrency(field string, n int32) error {
	if n < 0 || n > maxConcurrency {
		return apierr.Invalid(field, fmt.Sprint(n), fmt.Sprintf("1 to %d, or 0 for none", maxConcurrency))
	}
	return nil
}

// storedRate checks a rate, and returns it with a unit; empty for no limit.
func storedRate(field, rate string) (string, error) {
	if rate == "" {
		return "", nil
	}
	gap, err := input.Rate(rate)
	outOfRange := gap != 0 && (gap < minGap || gap > maxGap)
	switch {
	case err != nil || len(rate) > maxRateBytes || outOfRange:
		const expected = "1/d to 1000/s, such as 5/s, 100/m or 1/10m, or 0 for none"
		return "", apierr.Invalid(field, apierr.Quote(rate), expected)
	case gap == 0:
		return "", nil
	case !strings.Contains(rate, "/"):
		return rate + "/s", nil
	}
	return rate, nil
}

// Pause stops a queue's deliveries for a duration, or until Resume.
func (s *Service) Pause(ctx context.Context, r *carillonv1.PauseQueueRequest) (*carillonv1.Queue, error) {
	namespace := convert.Namespace(r.Namespace)
	until := int64(limits.PausedForever)
	if r.For != nil {
		duration := r.For.AsDuration()
		if duration < time.Millisecond || duration > maxPause {
			return nil, apierr.Invalid("for", duration.String(), "1 ms to 100 years")
		}
		until = s.deps.TimeOf(namespace) + duration.Milliseconds()
	}
	return s.update(ctx, namespace, r.Queue, func(queue *logv1.Queue) { queue.PausedUntilMs = until })
}

// Resume ends a queue's pause.
func (s *Service) Resume(ctx context.Context, r *carillonv1.ResumeQueueRequest) (*carillonv1.Queue, error) {
	return s.update(ctx, convert.Namespace(r.Namespace), r.Queue, func(queue *logv1.Queue) { queue.PausedUntilMs = 0 })
}

// update changes the settings of a queue, and returns the queue with its figures. It also drops the records of the
// namespace's queues that have no settings left.
func (s *Service) update(
	ctx context.Context, namespace, publicName string, change func(*logv1.Queue),
) (*carillonv1.Queue, error) {
	name, err := s.storedName(publicName)
	if err != nil {
		return nil, err
	}
	now := s.deps.TimeOf(namespace)
	err = s.deps.Metadata.UpdateRecords(ctx, namespace, func(all *logv1.Tenancy) error {
		stored := metadata.Queues.Find(all, namespace, name)
		if stored == nil {
			stored = &logv1.Queue{Namespace: namespace, Name: name}
		}
		change(stored)
		all.Queues = slices.DeleteFunc(all.Queues, func(queue *logv1.Queue) bool {
			return queue.Namespace == namespace && !hasSettings(queue, now)
		})
		if !hasSettings(stored, now) {
			return nil
		}
		return metadata.Queues.Put(all, stored)
	})
	if err != nil {
		return nil, err
	}
	queue := s.collect(ctx, namespace, name)[name]
	if queue == nil {
		queue = plainQueue(name)
	}
	if warning := convert.NameWarning("queue", publicName); warning != "" {
		queue.Warnings = append(queue.Warnings, warning)
	}
	return queue, nil
}

// storedName returns the name that a queue has in the shards. The queue of a webhook is named after its origin, so
// "https://example.com" means that host with its port.
func (s *Service) storedName(publicName string) (string, error) {
	if publicName == "" {
		return "", apierr.Invalid("queue", apierr.Quote(publicName), "a name, such as mail")
	}
	isWebhook := convert.StoredQueue(publicName) != publicName
	if !isWebhook {
		return publicName, nil
	}
	origin, err := s.deps.WebhookOrigin(publicName)
	if err != nil {
		return "", err
	}
	return convert.StoredQueue(origin), nil
}

func hasSettings(queue *logv1.Queue, nowMillis int64) bool {
	hasLimit := queue.Concurrency != 0 || queue.PerKeyConcurrency != 0 || queue.PerKeyRate != "" || queue.Rate != ""
	return hasLimit || queue.PausedUntilMs > nowMillis
}
