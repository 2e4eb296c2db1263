package model

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/carillon-timers/carillon/jepsen-lite/poll"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

const (
	webhookNamespace = "default"
	// webhookLease is short, because a post that a stop has broken off comes again only when its lease has ended.
	webhookLease = 5 * second
	// heldBacklog is more than the nodes post at once to a host by default.
	heldBacklog = 16*nodeCount + 16
)

// scheduleHooks schedules a timer for each model, and returns their IDs.
func (r *run) scheduleHooks(ctx context.Context, hooks []*hook, lease millis) (ids []string, err error) {
	batch := &carillonv1.ScheduleBatchRequest{}
	for _, h := range hooks {
		id := r.newName("hook")
		ids = append(ids, id)
		r.receiver.locked(func() { r.receiver.hooks[id] = h })
		timer := &carillonv1.Timer{
			Namespace: webhookNamespace,
			Id:        id,
			When:      &carillonv1.Timer_Due{Due: protoInstant(h.due)},
			Target:    &carillonv1.Timer_Webhook{Webhook: receiverURL + h.path},
			Payload:   []byte(id),
			Retry:     &carillonv1.RetryPolicy{Lease: protoDuration(lease)},
		}
		if r.uses("priorities", 0.3) {
			timer.Priority = pick[int32](r, 1, 9)
		}
		batch.Items = append(batch.Items, &carillonv1.ScheduleRequest{Timer: timer, RequestId: r.newName("request")})
	}
	r.note("the webhooks %s to %s", ids[0], ids[len(ids)-1])
	return ids, poller.Retry(ctx, func() error {
		response, _, err := ask(ctx, r, carillonv1.TimersClient.ScheduleBatch, batch)
		if err != nil {
			return poll.Final(err)
		}
		for i, result := range response.Results {
			if result.GetError() != nil {
				return fmt.Errorf("the webhook %s is not scheduled: %s", ids[i], compact(result))
			}
		}
		return nil
	})
}

// postWebhooks schedules some webhooks and cancels one. They are posted while the run goes on, also during an event.
func postWebhooks(ctx context.Context, r *run, _ *tenant) error {
	var hooks []*hook
	for range 12 {
		due := now() + pick(r, 0, 0, 200, second, 3*second)
		hooks = append(hooks, &hook{path: pick(r, fastPath, slowPath), due: due, failsOnce: r.chance(0.2)})
	}
	ids, err := r.scheduleHooks(ctx, hooks, webhookLease)
	if err != nil {
		return err
	}
	i := r.random.IntN(len(ids))
	request := &carillonv1.CancelRequest{Namespace: webhookNamespace, Id: ids[i], RequestId: r.newName("request")}
	response, _, err := call(ctx, r, carillonv1.TimersClient.Cancel, request)
	r.receiver.locked(func() {
		hooks[i].mayBeGone = response.GetOutcome() != saysFired
		// A timer that has failed an attempt waits again, and can be cancelled for good after its post.
		hooks[i].cancelled = response.GetOutcome() == saysCancelled && !hooks[i].failsOnce
	})
	return err
}

// holdPath lets a path hang with a backlog on all shards. Later webhooks for another path must come meanwhile, and those
// that have waited must not have lost an attempt.
func holdPath(ctx context.Context, r *run, t *tenant) error {
	if err := awaitWebhooks(ctx, r, t); err != nil {
		return err
	}
	release := make(chan struct{})
	r.receiver.locked(func() { r.receiver.release = release })
	heldIDs, err := r.scheduleHooks(ctx, dueNow(heldPath, heldBacklog), hour)
	if err == nil {
		err = r.passHeldPath(ctx)
	}
	close(release)
	if err != nil {
		return err
	}
	if err := awaitWebhooks(ctx, r, t); err != nil {
		return err
	}
	r.receiver.locked(func() {
		for _, id := range heldIDs {
			if h := r.receiver.hooks[id]; h.posts != 1 || h.attempt != 1 {
				err = fmt.Errorf("the webhook %s, which only had to wait, took %d posts and %d attempts", id, h.posts, h.attempt)
			}
		}
	})
	return err
}

// passHeldPath waits until the held path has requests, and then for some webhooks to the fast path.
func (r *run) passHeldPath(ctx context.Context) error {
	err := poller.Retry(ctx, func() (err error) {
		r.receiver.locked(func() {
			if r.receiver.held == 0 {
				err = errors.New("no webhook comes to the held path")
			}
		})
		return err
	})
	if err != nil {
		return err
	}
	ids, err := r.scheduleHooks(ctx, dueNow(fastPath, 8), webhookLease)
	if err != nil {
		return err
	}
	return poller.Retry(ctx, func() error { return r.receiver.missing(ids) })
}

func dueNow(path string, count int) (hooks []*hook) {
	for range count {
		hooks = append(hooks, &hook{path: path, due: now()})
	}
	return hooks
}

// awaitWebhooks waits until the receiver has accepted all webhooks, and the cluster has none left.
func awaitWebhooks(ctx context.Context, r *run, _ *tenant) error {
	var ids []string
	r.receiver.locked(func() { ids = slices.Sorted(maps.Keys(r.receiver.hooks)) })
	return poller.Retry(ctx, func() error {
		left, err := r.list(ctx, newTenant(webhookNamespace), nil)
		if err != nil {
			return err
		}
		if len(left) > 0 {
			id := slices.Min(slices.Collect(maps.Keys(left)))
			return fmt.Errorf("the webhook %s stays: %s", id, compact(left[id]))
		}
		return r.receiver.missing(ids)
	})
}
