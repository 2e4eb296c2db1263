package raftfsm

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// exported reads an export to its end, and calls between after each page. It returns a line for each timer, sorted.
func exported(t *testing.T, e *Export, page ListQuery, between func()) []string {
	t.Helper()
	defer e.Close()
	var all []Status
	for more := true; more; between() {
		next := must(e.Next(page))
		if page.Limit > 0 && len(next.Timers) > page.Limit {
			t.Fatalf("a page has %d timers, want at most %d", len(next.Timers), page.Limit)
		}
		all = append(all, next.Timers...)
		more = next.More
	}
	return sortedLines(all)
}

func sortedLines(timers []Status) (lines []string) {
	for _, s := range timers {
		lines = append(lines, fmt.Sprintf("%s %x %v", statusText(s), s.Record.Payload, slices.Collect(messageTexts(s.Record.Labels))))
	}
	slices.Sort(lines)
	return lines
}

// An export has what a list had when it was opened, each timer once, although timers move between memory and disk, are
// cancelled and leave their slots to others between its pages.
func TestExportIsTheListOfOneInstant(t *testing.T) {
	t.Parallel()
	for seed := range uint64(12) {
		random := rand.New(rand.NewPCG(seed, 0))
		w := newTwins(t)
		w.addMixed(random, 900)
		w.spill()
		w.far.load(random.Int64N(100)*hourMillis, nil)
		query := ListQuery{Namespace: []string{"", "other"}[random.IntN(2)], Prefix: []string{"", "t1"}[random.IntN(2)]}
		listed := allCalls(w.plain.f, query, nil).Timers
		export := w.far.f.OpenExport(query.Namespace, query.Prefix)
		if export == nil {
			continue // too few
		}
		want, added := sortedLines(listed), 0
		page := ListQuery{Limit: 50 + random.IntN(300), ScanLimit: 100 + random.IntN(500), Bytes: 5000 + random.IntN(50_000)}
		got := exported(t, export, page, func() {
			if len(listed) > 0 && listed[0].Record.Queue == "q" { // only the leader knows the due time of the others
				cancel := &logv1.Cancel{Namespace: listed[0].Record.Namespace, Id: listed[0].Record.ID}
				w.do(&Command{Kind: &logv1.Command_Cancel{Cancel: cancel}})
			}
			listed = listed[min(1, len(listed)):]
			added++
			w.addPlain(namespaceOrDefault(query.Namespace), fmt.Sprint("t1-new", added, "-"), 2, 50*hourMillis)
			w.spill()
			w.far.load(random.Int64N(100)*hourMillis, nil)
		})
		if !slices.Equal(got, want) {
			t.Fatalf("seed %d: the export has\n%q, want\n%q", seed, got, want)
		}
		if alive := w.far.f.s.table.alive; alive != 0 {
			t.Fatalf("seed %d: %d views of the table are left", seed, alive)
		}
	}
}

// An export by ID read two keys for each far timer, one of them at random, and took ten times as long as a backup.
func TestExportReadsEachFarTimerOnce(t *testing.T) {
	t.Parallel()
	const timers = 1000
	w := newTwins(t)
	w.addPlain("default", "q", timers, 10_000)
	w.addPlain("small", "q", 8, 20_000)
	w.spill()
	got := exported(t, w.far.f.OpenExport("", ""), ListQuery{Limit: 100}, func() {})
	if len(got) != timers || w.keys > timers*6/5 {
		t.Errorf("%d keys were read for %d of %d timers", w.keys, len(got), timers)
	}

	w.keys = 0
	for _, few := range []ListQuery{{Namespace: "small"}, {Prefix: "q99"}, {Namespace: "empty"}} {
		if export := w.far.f.OpenExport(few.Namespace, few.Prefix); export != nil {
			export.Close()
			t.Errorf("%+v: the whole shard would be read for a few timers", few)
		}
	}
	if w.keys > 30 {
		t.Errorf("%d keys were read to find that out", w.keys)
	}
}

// A failed read of a store that a snapshot has replaced does not stop the replica, so it must not look like the end.
func TestExportTellsOfAFailedRead(t *testing.T) {
	t.Parallel()
	g := newFarLeader(t, 0, 1)
	g.spillTimers(30)
	export := g.f.OpenExport("", "")
	defer export.Close()
	if err := g.f.Restore(persist(t, must(g.f.SnapshotToPersist()))); err != nil {
		t.Fatal(err)
	}
	broken := errors.New("input/output error")
	g.stores().BeforeRead = func() error { return broken }
	if page, err := export.Next(ListQuery{}); !errors.Is(err, broken) || g.f.Err() != nil {
		t.Errorf("got %d timers and %v; the replica has %v", len(page.Timers), err, g.f.Err())
	}
	g.stores().BeforeRead = nil
}
