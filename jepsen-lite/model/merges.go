package model

import (
	"bytes"
	"context"
	"slices"

	"github.com/carillon-timers/carillon/client"
)

// merge is the event in which a backup is merged into a cluster that is in use, for one of the reasons that an operator has.
func merge(ctx context.Context, r *run, t *tenant) error {
	return pick(r, mergeAfterCancels, mergeAfterCancels, mergeAfterDeletion, mergeIntoAnotherCluster)(ctx, r, t)
}

func (r *run) backUp(ctx context.Context) ([]byte, error) {
	var backup bytes.Buffer
	err := r.cluster.operate(ctx, "", func(ctx context.Context, sdk *client.Client) error {
		return sdk.Backup(ctx, &backup, nil)
	})
	r.note("a backup has %d bytes", backup.Len())
	return backup.Bytes(), err
}

// mergeBackup merges twice. The second time must add nothing.
func (r *run) mergeBackup(ctx context.Context, backup []byte, options client.MergeOptions) error {
	return r.cluster.operate(ctx, "", func(ctx context.Context, sdk *client.Client) error {
		for range 2 {
			merged, err := sdk.Merge(ctx, bytes.NewReader(backup), options)
			if err != nil {
				return err
			}
			r.note("merged with %+v -> %+v", options, merged)
		}
		return nil
	})
}

// mergeAfterCancels lets the cluster go on after a backup. The merge must take back nothing but the cancels, and those only
// if it is asked to.
func mergeAfterCancels(ctx context.Context, r *run, t *tenant) error {
	start := now()
	saved := map[string]*timer{}
	for _, tm := range t.all((*timer).live) {
		saved[tm.id] = tm.copy()
	}
	backup, err := r.backUp(ctx)
	if err != nil {
		return err
	}
	savedNotices := t.waitingNotices()
	steps := []func(context.Context, *run, *tenant) error{receive, answer, answer, schedule}
	if r.has("dead-letters") {
		steps = append(steps, redrive)
	}
	for range 8 {
		if err := pick(r, steps...)(ctx, r, t); err != nil {
			return err
		}
		if err := r.compare(ctx, t); err != nil {
			return err
		}
	}
	// A timer that comes back has the health of the backup. The model follows that only if nothing has happened to it since.
	mistakes := t.all(func(tm *timer) bool {
		unchanged := saved[tm.id] != nil && saved[tm.id].version == tm.version
		cannotMiss := tm.succeedWithin == 0 || saved[tm.id] != nil && tm.missedAt != 0 && tm.missedAt < start
		return tm.live() && tm.expiry == 0 && unchanged && cannotMiss && r.chance(0.5)
	})
	for _, tm := range mistakes {
		if err := r.cancelTimer(ctx, t, tm); err != nil {
			return err
		}
	}
	if r.chance(0.3) {
		return r.mergeBackup(ctx, backup, client.MergeOptions{})
	}
	if err := r.mergeBackup(ctx, backup, client.MergeOptions{Namespace: t.namespace, IncludeCancelled: true}); err != nil {
		return err
	}
	for _, tm := range mistakes {
		back := saved[tm.id].restored(since(start))
		back.version = tm.version + 1
		back.pausedBy = nil
		back.pauseIfDue(since(start))
		t.timers[tm.id] = back
	}
	return t.restoreReplacedNotices(ctx, r, savedNotices)
}

// restoreReplacedNotices brings back those of a backup's notices that later ones have replaced, which is a cancel.
func (t *tenant) restoreReplacedNotices(ctx context.Context, r *run, saved []string) error {
	listed, err := r.list(ctx, t, nil)
	for _, id := range saved {
		if !t.notices[id].waits && listed[id] != nil {
			t.notices[id].waits = true
			t.notices[id].life = &period{} // no later notice takes its place
		}
	}
	return err
}

// mergeAfterDeletion brings back a namespace that was deleted, beside another that goes on. The deletion has
// cancelled its timers.
func mergeAfterDeletion(ctx context.Context, r *run, t *tenant) error {
	start := now()
	backup, err := r.backUp(ctx)
	if err != nil {
		return err
	}
	if err := r.delete(ctx, t.namespace); err != nil {
		return err
	}
	if err := r.mergeBackup(ctx, backup, client.MergeOptions{Namespace: t.namespace, IncludeCancelled: true}); err != nil {
		return err
	}
	r.requests = slices.DeleteFunc(r.requests, func(sent request) bool { return sent.namespace == t.namespace })
	inFlight := t.inFlight // their answers count for nothing, but until then they count against the limits
	t.restored(since(start))
	t.inFlight = inFlight
	return nil
}

// mergeIntoAnotherCluster moves the tenants one by one, so the second comes into a cluster that is in use.
func mergeIntoAnotherCluster(ctx context.Context, r *run, _ *tenant) error {
	start := now()
	backup, err := r.moveToNewCluster(ctx)
	if err != nil {
		return err
	}
	for _, t := range r.tenants {
		if err := r.mergeBackup(ctx, backup, client.MergeOptions{Namespace: t.namespace}); err != nil {
			return err
		}
		t.restored(since(start))
	}
	if r.has("webhooks") {
		return r.mergeBackup(ctx, backup, client.MergeOptions{Namespace: webhookNamespace})
	}
	return nil
}
