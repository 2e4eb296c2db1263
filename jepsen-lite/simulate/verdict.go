package simulate

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/judge"
)

const (
	// calmLateness is how late a timer may come in a calm run.
	calmLateness = 3 * time.Second
	// lease is how long a leader may deliver without hearing a majority.
	lease = 400 * time.Millisecond
)

// say adds a line to the history and to the log.
func (r *run) say(format string, args ...any) { r.note(judge.Fault, fmt.Sprintf(format, args...)) }

func (r *run) note(kind judge.Kind, text string) {
	now := time.Now()
	r.history.Add(judge.Event{Kind: kind, Start: now.UnixNano(), End: now.UnixNano(), Answer: text})
	fmt.Fprintf(r.options.Log, "time=%s ==== %s\n", now.Format("2006-01-02T15:04:05.000Z07:00"), text)
}

func (r *run) report(violations ...judge.Violation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.violations = append(r.violations, violations...)
}

func (r *run) fail(promise, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	r.say("VIOLATION of %q: %s", promise, text)
	r.report(judge.Violation{Promise: promise, ID: judge.Clock(time.Now().UnixMilli()), Text: text})
}

// check fails the run for an error, and reports whether there was none.
func (r *run) check(promise string, err error) bool {
	if err != nil {
		r.fail(promise, "%v", err)
	}
	return err == nil
}

// compareHashes holds the state hashes of the nodes that answer against all that nodes have shown before.
func (r *run) compareHashes(ctx context.Context) {
	for _, m := range r.members() {
		asking, cancel := context.WithTimeout(ctx, time.Second)
		metrics, err := m.Metrics(asking)
		cancel()
		if err != nil {
			continue
		}
		r.mu.Lock()
		err = r.hashes.Add(m.Name, metrics)
		r.mu.Unlock()
		r.check("replicas agree", err)
	}
}

// awaitAgreement waits until all replicas of each shard show their hash for one entry.
func (r *run) awaitAgreement(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	clear(r.hashes) // agreement on an early entry says too little
	return poller.Retry(ctx, func() error {
		sleep(ctx, time.Second) // an idle leader tells its followers what is committed only so often
		r.compareHashes(ctx)
		status, err := r.admin.Status(ctx) // each time, because a node may be late to hear of a split
		if err != nil {
			return err
		}
		if agreed := r.hashes.ShardsAgreed(status.Copies / status.Shards); agreed < status.Shards {
			return fmt.Errorf("the replicas of only %d of %d shards have shown a hash for the same entry", agreed, status.Shards)
		}
		return nil
	})
}

// judgeHistory judges what the clients saw. A calm run must also have no needless election and no timer very late.
func (r *run) judgeHistory() {
	leads := r.watch.leads()
	for _, lead := range leads {
		r.history.Add(lead)
	}
	events := r.history.Events()
	r.removeSkew(events, leads)
	report := judge.Judge(events)
	r.report(report.Violations...)
	for path, times := range map[string]int{
		duplicateDelivery: report.Duplicates, cancelMeetsDelivery: report.Firing, deadLetterRedriven: report.Letters,
	} {
		r.reached[path] += times
	}
	if !r.calm {
		return
	}
	r.judgeSilences(events, leads)
	for _, a := range report.Arrivals {
		late := a.Late - time.Duration(max(0, a.Accepted-a.Due))
		if late <= calmLateness {
			continue
		}
		story := slices.DeleteFunc(slices.Clone(events), func(e judge.Event) bool { return e.ID != a.ID })
		// After a cancel no other leader makes up for a delivery that waits in a frozen node.
		if !slices.ContainsFunc(story, func(e judge.Event) bool { return e.Kind == judge.Cancel }) {
			text := fmt.Sprintf("came %v late, %v is allowed", late, calmLateness)
			r.report(judge.Violation{Promise: "on time beside one fault", ID: a.ID, Text: text, Story: story})
		}
	}
}

// silence is a time in which a node cannot hold a lease.
type silence struct {
	node        string
	from, until time.Time
}

func (r *run) noteSilence(s silence) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.silences = append(r.silences, s)
}

// judgeSilences needs a calm run, in which no other fault ends a cut.
func (r *run) judgeSilences(events, leads []judge.Event) {
	for _, e := range events {
		for _, s := range r.silences {
			during := e.HandedOut > s.from.UnixMilli() && e.HandedOut < s.until.UnixMilli()
			if during && !e.Untimed && dispatcherOf(e, leads) == s.node {
				text := fmt.Sprintf("was dispatched by %s, whose lease had ended at %s", s.node, judge.Clock(s.from.UnixMilli()))
				r.report(judge.Violation{Promise: "no delivery without a lease", ID: e.ID, Text: text, Story: []judge.Event{e}})
			}
		}
	}
}

// dispatcherOf names the leader that has started a delivery. It is empty for other events.
func dispatcherOf(e judge.Event, leads []judge.Event) string {
	for _, lead := range leads {
		if e.Kind == judge.Deliver && e.Shard == lead.Shard && e.Epoch == lead.Epoch {
			return lead.Worker
		}
	}
	return ""
}

// removeSkew puts the time of each dispatch, which is by its leader's clock, on the clock of the clients.
func (r *run) removeSkew(events, leads []judge.Event) {
	for i, e := range events {
		if node := dispatcherOf(e, leads); node != "" {
			events[i].HandedOut += r.machine(node).behind.Milliseconds()
		}
	}
}
