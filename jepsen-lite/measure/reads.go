package measure

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// This file is T21: what the reads that concern all timers cost, and how fast they are copied out while others fire.

const (
	// The timers of T21 are due within readSpread, but none before readAhead.
	readSpread, readAhead = 30 * 24 * time.Hour, 20 * time.Minute
	// timersPerOrder share a value of the label "order". The label "plan" has only a few values.
	timersPerOrder = 10
	// readSettle is how long the servers get to move far timers to disk.
	readSettle = 8 * time.Second
	// slowCopyRate is how many timers a second an export or a backup is expected to reach at least.
	slowCopyRate = 60_000
)

var plans = []string{"free", "team", "pro"}

// readLoad is a Carillon with the timers of T21.
type readLoad struct {
	*driver
	client *client.Client
	node   *local.Node
	ids    ids
}

// reads is T21.
func (d *driver) reads(ctx context.Context) ([]Row, error) {
	c, ok := d.System.(*carillon)
	if !ok || c.locked { // the commands would need its certificates
		return nil, nil
	}
	l := &readLoad{driver: d, client: c.client, node: c.cluster.Nodes[0], ids: newIDs()}
	if err := l.fillLabelled(ctx); err != nil {
		return nil, err
	}
	if err := local.Pause(ctx, readSettle); err != nil {
		return nil, err
	}
	rows, err := l.questions(ctx)
	if err != nil {
		return rows, err
	}
	copies, err := l.copies(ctx)
	return append(rows, copies...), err
}

// fillLabelled schedules the timers. The order of their IDs is not that of their due times.
func (l *readLoad) fillLabelled(ctx context.Context) error {
	const scatter = 2_654_435_761
	first, payload := time.Now().Add(readAhead), bytes.Repeat([]byte("x"), payloadBytes)
	end := time.Now().Add(time.Minute + time.Duration(l.pending)*time.Second/fillRate)
	fill := load{callers: fillCallers, batch: fillBatch, count: l.pending, end: end}
	_, err := fill.run(ctx, func(ctx context.Context, from, n int64) error {
		var timers []client.Timer
		for i := from; i < from+n; i++ {
			timers = append(timers, client.Timer{
				ID:      l.ids.of(i),
				Due:     first.Add(time.Duration(i*scatter%readSpread.Milliseconds()) * time.Millisecond),
				Queue:   carillonQueue,
				Payload: payload,
				Labels:  map[string]string{"order": strconv.FormatInt(i/timersPerOrder, 10), "plan": plans[i%int64(len(plans))]},
			})
		}
		_, err := l.client.ScheduleBatch(ctx, timers)
		return err
	})
	return err
}

// question is a read that returns a number of timers, and the number that is right.
type question struct {
	what string
	ask  func(context.Context) (int64, error)
	want int64
}

func (l *readLoad) questions(ctx context.Context) (rows []Row, err error) {
	order := client.Filter{Labels: map[string]string{"order": strconv.FormatInt(l.pending/timersPerOrder/2, 10)}}
	plan, ofPlan := client.Filter{Labels: map[string]string{"plan": plans[len(plans)-1]}}, l.pending/int64(len(plans))
	for _, q := range []question{
		{what: "count of all", ask: l.count(client.Filter{}), want: l.pending},
		{what: "count by a label that a third has", ask: l.count(plan), want: ofPlan},
		{what: "list by a label that ten have", ask: l.listAll(order), want: timersPerOrder},
		{what: "first page by due time", ask: l.firstPageTotal(client.Filter{}), want: l.pending},
		{what: "first page by due time, of a label that a third has", ask: l.firstPageTotal(plan), want: ofPlan},
		{what: "forecast of an hour", ask: l.forecast(time.Minute, 60), want: l.pending},
		{what: "forecast of 30 days", ask: l.forecast(time.Hour, 30*24), want: l.pending},
	} {
		values, err := l.timeQuestion(ctx, q)
		if err != nil {
			return rows, fmt.Errorf("%s: %w", q.what, err)
		}
		what := l.many() + q.what + ", first call / later calls / CPU of a later call, ms"
		rows = append(rows, Row{Target: "T21", What: what, Values: values})
	}
	return rows, nil
}

// timeQuestion asks once, which may build an index, and then again and again.
func (l *readLoad) timeQuestion(ctx context.Context, q question) ([]float64, error) {
	const repeatFor = 500 * time.Millisecond
	var took []time.Duration
	ask := func() error {
		began := time.Now()
		got, err := q.ask(ctx)
		took = append(took, time.Since(began))
		if err == nil && got != q.want {
			return fmt.Errorf("the answer has %d timers: expected %d", got, q.want)
		}
		return err
	}
	if err := ask(); err != nil {
		return nil, err
	}
	from, err := l.mark()
	for err == nil && (len(took) == 1 || time.Since(from.at) < repeatFor) {
		err = ask()
	}
	first, next := took[:1], took[1:]
	c, failed := l.since(from, int64(len(next)))
	slices.Sort(next)
	return []float64{quantile(first, 1), quantile(next, 0.5), c.micros / 1000}, errors.Join(err, failed)
}

func (l *readLoad) count(filter client.Filter) func(context.Context) (int64, error) {
	return func(ctx context.Context) (int64, error) {
		return l.client.Count(ctx, client.CountQuery{Filter: filter})
	}
}

func (l *readLoad) listAll(filter client.Filter) func(context.Context) (int64, error) {
	return func(ctx context.Context) (listed int64, err error) {
		for _, err := range l.client.List(ctx, client.ListQuery{Filter: filter}) {
			if err != nil {
				return listed, err
			}
			listed++
		}
		return listed, nil
	}
}

func (l *readLoad) firstPageTotal(filter client.Filter) func(context.Context) (int64, error) {
	return func(ctx context.Context) (int64, error) {
		page, err := l.client.ListPage(ctx, client.ListQuery{Filter: filter, Limit: pageRows, Sort: client.SortByDue})
		return page.Total, err
	}
}

func (l *readLoad) forecast(step time.Duration, steps int) func(context.Context) (int64, error) {
	cluster := &farCluster{carillon: l.System.(*carillon)}
	return func(ctx context.Context) (int64, error) { return cluster.forecastTotal(ctx, step, steps) }
}

// copier copies all timers out, and returns how many it has got.
type copier func(ctx context.Context) (timers int64, err error)

func (l *readLoad) copies(ctx context.Context) (rows []Row, err error) {
	for _, c := range []struct {
		what string
		copy copier
	}{
		{what: "export", copy: l.export},
		{what: "backup", copy: l.backup},
	} {
		values, err := l.besideFires(ctx, c.copy)
		if err != nil {
			return rows, fmt.Errorf("%s: %w", c.what, err)
		}
		what := l.many() + c.what + " beside 1,000 fires per second, timers per second / lateness p50 / p99 in ms / cores"
		rows = append(rows, Row{Target: "T21", What: what, Values: values})
	}
	return rows, nil
}

// besideFires runs a copier while timers fire. They fire for as long as a slow copier needs, so a fast one runs again.
func (l *readLoad) besideFires(ctx context.Context, run copier) ([]float64, error) {
	firing := max(l.duration, time.Duration(l.pending)*time.Second/slowCopyRate)
	base := time.Now().Add(2*time.Second + firing*steadyRate/fillRate)
	var copied int64
	var took time.Duration
	var failed error
	var done sync.WaitGroup
	done.Go(func() {
		failed = pause(ctx, base)
		for failed == nil && took < firing {
			var timers int64
			timers, failed = run(ctx)
			copied += timers
			took = time.Since(base)
		}
	})
	f, err := l.fireFrom(ctx, "T21", newArrivals(int64(steadyRate*firing.Seconds())), base, steadyRate, nil)
	done.Wait()
	return []float64{float64(copied) / took.Seconds(), f.p50, f.p99, f.cost.cores}, errors.Join(err, failed)
}

// export runs the command, whose JSON is a large part of the work.
func (l *readLoad) export(ctx context.Context) (int64, error) {
	var lines lineCounter
	command := exec.CommandContext(ctx, l.node.Path, "export", "--prefix", string(l.ids), "--addr", l.node.Client)
	command.Stdout = &lines
	err := command.Run()
	if err == nil && int64(lines) != l.pending {
		err = fmt.Errorf("the export has %d lines: expected %d", lines, l.pending)
	}
	return int64(lines), err
}

type lineCounter int64

func (c *lineCounter) Write(b []byte) (int, error) {
	*c += lineCounter(bytes.Count(b, []byte("\n")))
	return len(b), nil
}

func (l *readLoad) backup(ctx context.Context) (timers int64, err error) {
	err = l.client.Backup(ctx, io.Discard, func(done, _ int64) { timers = done })
	return timers, err
}
