package model

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/bubble"
	"github.com/carillon-timers/carillon/jepsen-lite/poll"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// maxShards is up to how many shards a run splits.
const maxShards = 16

// events are what happens to the cluster between the steps. A node that an event has ended stays down until the next event.
var events = []step{
	event("stop", stopNode),
	event("kill", killNode),
	event("power", cutPower),
	event("restart", restartAll),
	event("blackout", blackout),
	event("snapshot", snapshot),
	event("split", split),
	event("restore", restore),
	event("merge", merge),
	event("import", exportAndImport),
	event("fault-races", raceWithFaults),
}

func event(name string, take func(ctx context.Context, r *run, t *tenant) error) step {
	prepared := func(ctx context.Context, r *run, t *tenant) error {
		if err := r.cluster.startAll(ctx); err != nil {
			return err
		}
		r.note("all nodes are ready")
		if err := r.compareReplicas(ctx); err != nil {
			return err
		}
		if err := receive(ctx, r, t); err != nil { // so that deliveries are in flight
			return err
		}
		if r.has("webhooks") {
			if err := postWebhooks(ctx, r, t); err != nil {
				return err
			}
		}
		underWay, err := r.beginExport(ctx, t)
		if err != nil {
			return err
		}
		if err := take(ctx, r, t); err != nil {
			return err
		}
		return underWay.finish(ctx, r, t)
	}
	return step{name: name, feature: name, take: prepared}
}

// stopNode is a planned stop: it changes nothing that a client can see.
func stopNode(_ context.Context, r *run, _ *tenant) error {
	node := pick(r, r.cluster.Nodes...)
	node.Stop()
	r.note("%s has stopped", node.Name)
	return nil
}

func killNode(_ context.Context, r *run, _ *tenant) error {
	node := pick(r, r.cluster.Nodes...)
	node.Kill()
	r.note("%s was killed", node.Name)
	r.doubtDeliveries()
	return nil
}

func cutPower(_ context.Context, r *run, _ *tenant) error {
	node := pick(r, r.cluster.Nodes...)
	r.note("%s has lost its power, and %+v", node.Name, node.CutPower(r.drawSurvival()))
	r.doubtDeliveries()
	return nil
}

// blackout cuts the power of all nodes at once.
func blackout(ctx context.Context, r *run, _ *tenant) error {
	for _, node := range r.cluster.Nodes {
		r.note("%s has lost its power, and %+v", node.Name, node.CutPower(r.drawSurvival()))
	}
	r.doubtDeliveries()
	return r.cluster.startAll(ctx)
}

// drawSurvival is the share of what was not flushed that survives a power cut.
func (r *run) drawSurvival() float64 { return pick(r, 0, 0.5, 0.9) }

// restartAll stops or kills all nodes at once, so that nobody can take over.
func restartAll(ctx context.Context, r *run, _ *tenant) error {
	if r.chance(0.5) {
		r.cluster.stopAll()
		r.note("all nodes have stopped")
	} else {
		for _, node := range r.cluster.Nodes {
			node.Kill()
		}
		r.note("all nodes were killed")
	}
	r.doubtDeliveries()
	return r.cluster.startAll(ctx)
}

func (r *run) doubtDeliveries() {
	for _, t := range r.tenants {
		t.doubtDeliveries()
	}
}

// snapshot writes to all shards until each has taken a snapshot, and then restarts a node, which has to read them.
func snapshot(ctx context.Context, r *run, _ *tenant) error {
	node := pick(r, r.cluster.Nodes...)
	before, err := snapshotCounts(ctx, node)
	if err != nil {
		return err
	}
	filler := r.fillerBatch("filler", day)
	err = poller.Retry(ctx, func() error {
		for range snapshotEntries / 4 {
			if _, _, err := ask(ctx, r, carillonv1.TimersClient.ScheduleBatch, filler); err != nil {
				return poll.Final(err)
			}
		}
		after, err := snapshotCounts(ctx, node)
		if slices.ContainsFunc(after, func(line string) bool { return slices.Contains(before, line) }) {
			return errors.New("a shard takes no snapshot")
		}
		return err
	})
	if err != nil {
		return err
	}
	node.Stop()
	r.note("%s has taken snapshots, and restarts", node.Name)
	return r.cluster.startAll(ctx)
}

// fillerBatch writes to all shards, in a namespace that the model does not know.
func (r *run) fillerBatch(namespace string, delay millis) *carillonv1.ScheduleBatchRequest {
	batch := &carillonv1.ScheduleBatchRequest{}
	for i := range 8 * r.cluster.shards {
		timer := newTenant(namespace).protoTimer(fmt.Sprint(i), settings{queue: "filler"})
		timer.When = &carillonv1.Timer_Delay{Delay: protoDuration(delay)}
		batch.Items = append(batch.Items, &carillonv1.ScheduleRequest{Timer: timer, IfExists: carillonv1.IfExists_IF_EXISTS_REPLACE})
	}
	return batch
}

// snapshotCounts returns a line for each shard with the number of snapshots that a node has taken of it.
func snapshotCounts(ctx context.Context, node *bubble.Node) ([]string, error) {
	metrics, err := node.Metrics(ctx)
	var counts []string
	for shard, count := range metrics["carillon_shard_snapshots_total"] {
		if !strings.Contains(shard, "directory") {
			counts = append(counts, fmt.Sprint(shard, count))
		}
	}
	return counts, err
}

// split doubles the shards. It changes nothing that a client can see.
func split(ctx context.Context, r *run, _ *tenant) error {
	if r.cluster.shards == maxShards {
		return nil
	}
	r.cluster.shards *= 2
	r.note("a split to %d shards", r.cluster.shards)
	return r.cluster.operate(ctx, "", func(ctx context.Context, sdk *client.Client) error {
		change, err := sdk.Split(ctx, r.cluster.shards)
		if err != nil {
			return err
		}
		return sdk.Await(ctx, change, nil)
	})
}

// restore takes a backup, and goes on with a new cluster that is restored from it.
func restore(ctx context.Context, r *run, _ *tenant) error {
	start := now()
	backup, err := r.moveToNewCluster(ctx)
	if err != nil {
		return err
	}
	err = r.cluster.operate(ctx, "", func(ctx context.Context, sdk *client.Client) error {
		restored, err := sdk.Restore(ctx, bytes.NewReader(backup), client.RestoreOptions{})
		if err != nil {
			return err
		}
		return sdk.Await(ctx, restored.ClusterChange, nil)
	})
	if err != nil {
		return err
	}
	for _, t := range r.tenants {
		t.restored(since(start))
	}
	return nil
}

// moveToNewCluster takes a backup, and replaces the cluster by an empty one.
func (r *run) moveToNewCluster(ctx context.Context) (backup []byte, err error) {
	backup, err = r.backUp(ctx)
	if err != nil {
		return nil, err
	}
	r.cluster.close()
	r.requests = nil
	for _, t := range r.tenants {
		t.forgetFinished()
	}
	r.cluster, err = r.startCluster(ctx, pick(r, 1, 2, 4))
	r.note("a new cluster has %d shards", r.cluster.shards)
	return backup, err
}

// restored is what becomes of a tenant that comes back from a backup.
func (t *tenant) restored(at interval) {
	t.forgetLeaders()
	for _, tm := range t.all((*timer).live) {
		tm.restartDeadline(at)
		tm.pauseIfDue(at)
	}
}

// pauseIfDue is what a restore does to an at-most-once timer: if it has been due, it may have fired since the backup.
func (t *timer) pauseIfDue(at interval) {
	due := t.nextDue()
	if !t.atMostOnce || t.state != pending || due.from > at.to+2*second {
		return
	}
	unpaused := t.copy()
	t.pause(false, nil, at)
	if due.to-t.slack >= at.from || t.expiry != 0 {
		t.otherwise = unpaused
	}
}

// exportAndImport moves a tenant to a new namespace. Failed attempts, health and dead letters stay behind.
func exportAndImport(ctx context.Context, r *run, t *tenant) error {
	for _, tm := range t.all(func(tm *timer) bool { return tm.live() && tm.expiry != 0 }) {
		request := &carillonv1.CancelRequest{Namespace: t.namespace, Id: tm.id} // an import refuses it once it has expired
		_, at, _ := call(ctx, r, carillonv1.TimersClient.Cancel, request)       // it may have expired already
		tm.finish(cancelled, at)
	}
	exported, err := r.exportTimers(ctx, t.namespace)
	if err := errors.Join(err, r.delete(ctx, t.namespace)); err != nil {
		return err
	}
	t.namespace = r.newName("tenant")
	t.maxTimers = 0
	t.letters = nil
	t.forgetFinished()
	t.forgetLeaders()
	if err := r.setUp(ctx, t); err != nil {
		return err
	}
	start := now()
	err = r.cluster.operate(ctx, t.namespace, func(ctx context.Context, sdk *client.Client) error {
		_, err := sdk.Import(ctx, exported)
		return err
	})
	r.note("imported %d timers into %s", len(exported), t.namespace)
	for _, tm := range t.all((*timer).live) {
		tm.settings = t.withDefaults(tm.settings)
		t.beginHealth(tm, since(start))
		tm.imported(since(start))
	}
	for _, p := range t.parents {
		p.imported = start
		p.asTimer = nil
	}
	return err
}

// exportTimers returns the timers of a namespace, ready for an import.
func (r *run) exportTimers(ctx context.Context, namespace string) (exported []client.TimerStatus, err error) {
	var mu sync.Mutex // guards exported
	err = r.cluster.operate(ctx, namespace, func(ctx context.Context, sdk *client.Client) error {
		return sdk.Export(ctx, "", func(page []client.TimerStatus) error {
			mu.Lock()
			defer mu.Unlock()
			for _, timer := range page {
				timer.IfExists = client.Keep // it may come twice
				exported = append(exported, timer)
			}
			return nil
		})
	})
	return exported, err
}

// imported is what an import does to a timer: a retry becomes its first attempt, and of its touches only the bound stays.
func (t *timer) imported(at interval) {
	if t.bound.empty() {
		t.firstTouch = noInterval
	}
	if t.attempts > 0 {
		t.attempts = 0
		t.importedBackoff = t.rule.recurs()
		t.offset = 0
		if t.rule.recurs() && t.due.from == t.due.to {
			t.offset = max(0, t.due.from-t.run) // the run keeps its time by the rule, and is due when its retry was
		}
		t.judged = 0
	}
	t.noteChange(at)
}
