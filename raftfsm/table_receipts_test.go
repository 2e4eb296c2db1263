package raftfsm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

const hourMillis = 3600_000

// retained are the commands of a timer that comes and goes.
func retained(namespace, id string, keep *logv1.Retention) []*Command {
	comes, goes := schedule(id, 1), cancel(id)
	comes.GetSchedule().Namespace, comes.GetSchedule().Extra, goes.GetCancel().Namespace = namespace, &logv1.Extra{Retention: keep}, namespace
	return []*Command{comes, goes}
}

// Timers of two namespaces end, under IDs that come again, an hour apart. The model is a list for each; a replica that
// is restored now and then forgets the same.
func TestReceiptsFollowTheirModel(t *testing.T) {
	t.Parallel()
	type receipt struct {
		id  string
		end int64
	}
	for seed := range uint64(10) {
		random, g := rand.New(rand.NewPCG(seed, 0)), newFenced(t, 0, 2)
		other, model := g.restored(), map[string][]receipt{}
		keeps := map[string]*logv1.Retention{
			"few":   {Ms: MaxRetentionMillis, Count: 5, Bytes: 1 << 20},
			"brief": {Ms: 9 * hourMillis, Count: 100, Bytes: 1 << 20},
		}
		for now := int64(hourMillis); now < 200*hourMillis; now += hourMillis {
			namespace, id := []string{"few", "brief"}[random.IntN(2)], fmt.Sprint(random.IntN(12))
			keep := keeps[namespace]
			list := slices.DeleteFunc(model[namespace], func(r receipt) bool { return r.id == id })
			if random.IntN(6) == 0 {
				keep = nil
			} else if list = append(list, receipt{id, now + keep.Ms}); int64(len(list)) > keep.Count {
				list = list[1:]
			}
			model[namespace] = list
			entries := []*logv1.Entry{
				{Epoch: 2, ClockMs: now, Commands: retained(namespace, id, keep)},
				{Epoch: 2, ClockMs: now + hourMillis/2},
			}
			for _, e := range entries {
				g.apply(e)
				other.apply(e)
			}
			if g.same(other); random.IntN(10) == 0 {
				other = g.restored()
			}
			kept := 0
			for namespace, list := range model {
				for i := range 12 {
					want := slices.ContainsFunc(list, func(r receipt) bool { return r.id == fmt.Sprint(i) && r.end > now })
					if s, found := g.f.Get(namespace, fmt.Sprint(i)); found != want || found && s.State != Cancelled {
						t.Fatalf("seed %d, hour %d: %s/%d is %v, want it found: %t", seed, now/hourMillis, namespace, i, s.State, want)
					} else if found {
						kept++
					}
				}
			}
			if s := g.f.Stats(); g.f.s.table.count() != kept || s.Pending+s.Paused+s.Dead+len(g.f.Usage("").Namespaces) != 0 {
				t.Fatalf("seed %d: %d records for %d receipts; %+v", seed, g.f.s.table.count(), kept, s)
			}
		}
	}
}

// Receipts are bounded by bytes, go with their timers' half in a split, are in no backup, and can be purged.
func TestReceiptsTravel(t *testing.T) {
	t.Parallel()
	parent, child, half := newFenced(t, 0, 2), newFenced(t, 1, 3), Part{1, 2}
	for i := range 100 {
		entry := &logv1.Entry{
			Epoch:    2,
			ClockMs:  1000,
			Commands: retained("shop", fmt.Sprint(i), &logv1.Retention{Ms: 9 * hourMillis, Count: 100, Bytes: 1000}),
		}
		parent.apply(entry)
	}
	kept := parent.f.s.sideRecords.of[receiptNamespace("shop")].Usage
	if s := parent.snapshot(); kept.Bytes > 1000 || kept.Bytes < 950 || s.Timers() != 0 || len(slices.Collect(s.Records())) != 0 {
		t.Errorf("%+v are kept, %d in a backup", kept, s.Timers())
	}
	copy := child.must(OK, fenceOf(&logv1.Gate{Step: FenceAdopt, Modulus: 2, Shards: 2})).Revision
	child.fill(copy, parent.snapshot().Changes(nil, half))
	child.must(OK, fenceOf(&logv1.Gate{Step: FenceOpen, Copy: copy}))
	child.apply(&logv1.Entry{Epoch: 3, ClockMs: hourMillis})
	for i := range int64(100) {
		if _, found := child.f.Get("shop", fmt.Sprint(i)); found != (i >= 100-kept.Timers && half.Has("shop", fmt.Sprint(i))) {
			t.Errorf("%d is found: %t", i, found)
		}
	}
	command := &Command{Kind: &logv1.Command_Purge{Purge: &logv1.Purge{Namespace: "shop", Limit: 100, Receipts: true}}}
	r := parent.must(OK, command)
	if r.Count != kept.Timers || parent.f.s.table.count() != 0 {
		t.Errorf("%d of %d were purged", r.Count, kept.Timers)
	}
}
