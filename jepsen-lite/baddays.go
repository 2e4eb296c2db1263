package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/client"
)

// This file has the days of the scenario bad-days, and baddays_steps.go what they are made of.

// badDays are the ways in which one tenant comes to have several times as many timers as fit in memory.
var badDays = map[string]func(*day){
	"backlog":          (*day).workersDown,
	"local-times":      (*day).localTimes,
	"peak":             (*day).peak,
	"paused":           (*day).paused,
	"webhook":          (*day).failingHost,
	"dead-letters":     (*day).deadLetters,
	"bulk-cancel":      (*day).bulkCancel,
	"namespace-delete": (*day).deleteNamespace,
	"restore":          (*day).restore,
	"merge":            (*day).merge,
	"rebuild":          (*day).rebuild,
	"split":            (*day).split,
	"queues":           (*day).manyQueues,
}

const (
	// soon is how long after it is scheduled a timer falls due, or after a failure is retried.
	soon = 10 * time.Second
	// slowFill is the bytes a second at which a fill ends just before its timers are due.
	slowFill = 20 << 20
	// idleQueues have no worker. One worker can take workerQueues of them.
	idleQueues, workerQueues = 10_000, 64
)

// afterFill is a whole second by which a fill that begins now should have ended.
func (d *day) afterFill() time.Time {
	return time.Now().Add(time.Duration(d.count*d.Payload/slowFill+1) * time.Second).Truncate(time.Second)
}

// pileUp lets timers fall due, in another order than they were scheduled, in a queue without workers.
func (d *day) pileUp() {
	d.fill(func(i int, t *client.Timer) { t.After = soon * time.Duration(i*37%100) / 100 })
	d.awaitQueue("are overdue", func(q client.Queue) int64 { return q.Ready })
}

func (d *day) workersDown() {
	d.pileUp()
	d.crash()
	d.drain()
}

func (d *day) localTimes() {
	tokyo, first := time.FixedZone("Asia/Tokyo", 9*60*60), d.afterFill()
	d.fill(func(i int, t *client.Timer) {
		t.Local = first.Add(time.Duration(i%5)*time.Second).In(tokyo).Format(time.DateTime) + " " + tokyo.String()
	})
	d.crash()
	d.drain()
}

func (d *day) peak() {
	due := d.afterFill()
	d.fill(func(_ int, t *client.Timer) { t.Due = due })
	d.crash()
	d.drain()
}

// paused pauses half of the timers and freezes the others, and resumes them when their time has passed.
func (d *day) paused() {
	d.step("fill and pause", d.inBatches(func(ctx context.Context, timers []client.Timer, _ int) error {
		for i := range timers {
			timers[i].After = soon
		}
		_, err := d.tenant.ScheduleBatch(ctx, timers)
		for i := 0; err == nil && i < len(timers); i++ {
			_, err = d.tenant.Pause(ctx, timers[i].ID, client.Pause{Freeze: i%2 == 0})
		}
		return err
	}))
	d.pause(soon)
	d.crash()
	d.awaitCount("are paused", client.Filter{States: []client.State{client.Paused}}, d.count)
	d.step("resume", d.inBatches(func(ctx context.Context, timers []client.Timer, _ int) (err error) {
		for i := 0; err == nil && i < len(timers); i++ {
			_, err = d.tenant.Resume(ctx, timers[i].ID, client.Change{})
		}
		return err
	}))
	d.drain()
}

// failingHost answers 503 until each timer has failed.
func (d *day) failingHost() {
	var healed atomic.Bool
	got := d.newArrivals()
	host := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		payload, err := io.ReadAll(r.Body)
		if err != nil || !healed.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		got.add(client.Delivery{ID: r.URL.Query().Get("id"), Payload: payload})
	}))
	defer host.Close()
	d.fill(func(_ int, t *client.Timer) {
		t.Queue, t.Webhook = "", host.URL+"/hook?id="+t.ID
		t.Retry = client.RetryPolicy{InitialBackoff: 2 * soon, MaxBackoff: 2 * soon}
	})
	d.awaitCount("are failing", client.Filter{Failing: true}, d.count)
	d.crash()
	healed.Store(true)
	d.awaitCount("are left", client.Filter{}, 0)
	d.do(func() error { return got.check(d.count) })
}

func (d *day) deadLetters() {
	d.pileUp()
	refuse := func(context.Context, client.Delivery) error { return client.Refuse(errors.New("a bad release")) }
	d.working([]string{dayQueue}, refuse, func() {
		d.awaitQueue("are dead letters", func(q client.Queue) int64 { return q.Dead })
	})
	d.crash()
	d.step("redrive", func(ctx context.Context) error {
		_, err := d.tenant.Redrive(ctx, client.Letters{All: true})
		return err
	})
	d.drain()
}

func (d *day) bulkCancel() {
	d.pileUp()
	var job client.Job
	await := func(ctx context.Context) (err error) {
		job, err = d.tenant.AwaitJob(ctx, job, nil)
		d.log("the job is %s: %d cancelled, %d undone %s", job.State, job.Changed, job.Undone, job.Refusal)
		return err
	}
	d.do(func() (err error) {
		job, err = d.tenant.StartJob(d.ctx, client.Bulk{Action: "cancel", All: true})
		return err
	})
	d.crash()
	d.step("cancel", await)
	d.awaitCount("are left", client.Filter{}, 0)
	d.crash()
	d.do(func() (err error) {
		job, err = d.tenant.UndoJob(d.ctx, job.Name)
		return err
	})
	d.step("undo", await)
	d.drain()
}

func (d *day) deleteNamespace() {
	d.pileUp()
	d.do(func() error {
		_, err := d.tenant.DeleteNamespace(d.ctx, dayNamespace)
		return err
	})
	d.crash()
	d.await("namespaces of the tenant are left", 0, func() (int64, error) {
		all, err := d.tenant.Namespaces(d.ctx)
		for _, n := range all {
			if n.Name == dayNamespace {
				return 1 + n.Timers, err // so that the wait sees progress
			}
		}
		return 0, err
	})
}

// restore has no healthy tenant while it loads, since the cluster must be empty.
func (d *day) restore() {
	backup := d.backUpAndLoseAll()
	d.step("restore", func(context.Context) error { return said(d.command(d.cluster, "restore", backup).CombinedOutput()) })
	d.admitBystander()
	d.crash()
	d.drain()
}

func (d *day) merge() {
	backup := d.backUpAndLoseAll()
	d.admitBystander()
	d.step("merge", func(context.Context) error {
		return said(d.command(d.cluster, "restore", backup, "--merge").CombinedOutput())
	})
	d.crash()
	d.drain()
}

// backUpAndLoseAll returns the file of a backup whose timers are overdue, and leaves a new, empty cluster.
func (d *day) backUpAndLoseAll() (file string) {
	file = filepath.Join(d.Out, "timers.backup")
	d.fill(func(_ int, t *client.Timer) { t.After = soon })
	allDue := time.Now().Add(soon)
	d.step("backup", func(context.Context) error { return said(d.command(d.cluster, "backup", file).CombinedOutput()) })
	d.dismissBystander()
	for _, p := range d.cluster.Nodes {
		d.kill(p)
		d.do(func() error { return os.RemoveAll(p.Dir) })
	}
	d.restartAll()
	d.pause(time.Until(allDue))
	return file
}

// rebuild gives two nodes so much memory that they keep the backlog there. The third must take it from them.
func (d *day) rebuild() {
	for _, p := range d.cluster.Nodes[1:] {
		d.limitsMiB[p] = 8 * d.Times * d.MemoryMiB
		p.Args = append(p.Args, "--memory-limit", fmt.Sprint(d.limitsMiB[p], "MiB"))
		d.failover("more memory for "+p.Name, func() { d.restart(p) })
	}
	d.pileUp()
	d.failover("rebuild", func() { d.do(func() error { return d.loseDisk(d.ctx, d.cluster.Nodes[0]) }) })
	d.drain()
}

func (d *day) split() {
	d.pileUp()
	var change client.ClusterChange
	d.do(func() (err error) {
		change, err = d.tenant.Split(d.ctx, 2*d.Shards)
		return err
	})
	d.pause(time.Second)
	d.crash()
	d.step("split", func(ctx context.Context) error { return d.tenant.Await(ctx, change, nil) })
	d.drain()
}

// manyQueues spreads the backlog over many queues. Some then get a worker, and must not wait for the others.
func (d *day) manyQueues() {
	queue := func(i int) string { return fmt.Sprint("idle-", i%idleQueues) }
	d.fill(func(i int, t *client.Timer) { t.Queue = queue(i) })
	d.crash()
	var served []string
	for i := range workerQueues {
		served = append(served, queue(i))
	}
	d.drainQueues(served, d.count/idleQueues*workerQueues+min(d.count%idleQueues, workerQueues))
}
