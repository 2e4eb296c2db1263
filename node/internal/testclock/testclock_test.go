package testclock

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/metadata/metadatatest"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/shard/disk"
)

var start = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

func openDir(t *testing.T) *datadir.Dir {
	t.Helper()
	dir, err := datadir.Open(disk.OS, t.TempDir(), "n1")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := dir.Close(); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// fakeShard has the timers of the namespace "default", by their due times after the start.
type fakeShard struct {
	clocks *Clocks
	timers map[string]time.Duration
	// settle is called for a due timer in each scan. The timer is gone if it returns true.
	settle    func(id string) bool
	changes   uint64
	quotaLeft raftfsm.Usage
}

func (f *fakeShard) Epoch() uint64 { return 1 }

func (f *fakeShard) elapsed() time.Duration {
	return time.UnixMilli(f.clocks.Now("default")).Sub(start)
}

func (f *fakeShard) ScanTestClock(_ string, _ func(string) int64, quotaLeft raftfsm.Usage, scan *raftfsm.TestClockScan) {
	f.quotaLeft = quotaLeft
	scan.Sum += f.changes
	for _, id := range stringset.Keys(f.timers) {
		after := f.timers[id]
		if after <= f.elapsed() && f.settle(id) {
			delete(f.timers, id)
			f.changes++
		} else if due := start.Add(after).UnixMilli(); scan.ID == "" || due < scan.Due {
			scan.ID, scan.Due = id, due
		}
	}
}

// newService returns a service over two shards.
func newService(t *testing.T) (*Service, []*fakeShard) {
	clocks := NewClocks(start, time.Now)
	if err := clocks.Load(openDir(t)); err != nil {
		t.Fatal(err)
	}
	state := metadatatest.State(2, "n1")
	state.Tenancy = metadata.NewTenancy(&logv1.Tenancy{Namespaces: []*logv1.Namespace{{Name: "default", MaxTimers: 10}}})
	shards := []*fakeShard{
		{clocks: clocks, timers: map[string]time.Duration{}},
		{clocks: clocks, timers: map[string]time.Duration{}},
	}
	return NewService(Deps{
		Clocks: clocks,
		State:  func() *metadata.State { return state },
		Local:  func(id int) Shard { return shards[id] },
		Get: func(context.Context, string, string) (raftfsm.Status, error) {
			return raftfsm.Status{Waits: "no worker"}, nil
		},
		PostsOnce:  func(string) (string, bool) { return "", false },
		MissPassed: func(context.Context) string { return "" },
		QuotaUsed:  func(context.Context, string) raftfsm.Usage { return raftfsm.Usage{Timers: 3} },
	}), shards
}

var oneDay = &carillonv1.AdvanceClockRequest{By: durationpb.New(24 * time.Hour)}

// A handler schedules a timer on a shard that the scan has passed already. It must fire in its turn all the same.
func TestAdvanceStopsAtEachDueTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		service, shards := newService(t)
		var fired []string
		for _, s := range shards {
			s.settle = func(id string) bool {
				fired = append(fired, fmt.Sprint(id, " at ", s.elapsed()))
				if id == "first" {
					shards[0].timers["follow-up"] = 2 * time.Hour
				}
				return true
			}
		}
		shards[1].timers = map[string]time.Duration{"first": time.Hour, "last": 3 * time.Hour, "later": 25 * time.Hour}

		response, err := service.Advance(t.Context(), oneDay)
		if err != nil || !response.Now.AsTime().Equal(start.AddDate(0, 0, 1)) || response.WaitsFor != "" {
			t.Errorf("got %v, %v", response, err)
		}
		if want := []string{"first at 1h0m0s", "follow-up at 2h0m0s", "last at 3h0m0s"}; !slices.Equal(fired, want) {
			t.Errorf("fired %v, want %v", fired, want)
		}
		if want := (raftfsm.Usage{Timers: 7, Bytes: math.MaxInt64}); shards[0].quotaLeft != want {
			t.Errorf("the quota leaves %+v, want %+v", shards[0].quotaLeft, want)
		}
	})
}

func TestAdvanceNamesATimerThatIsNotSettled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		service, shards := newService(t)
		shards[0].timers["stuck"] = time.Hour
		shards[0].settle = func(string) bool { return false }
		began := time.Now()
		response, err := service.Advance(t.Context(), oneDay)
		if err != nil || !response.Now.AsTime().Equal(start.Add(time.Hour)) || response.WaitsFor != `timer "stuck": no worker` {
			t.Errorf("got %v, %v", response, err)
		}
		if took := time.Since(began); took != maxWait {
			t.Errorf("it waited for %v", took)
		}
	})
}

// An at-most-once timer is gone from its shard before its webhook is posted. The clock went on meanwhile.
func TestAdvanceWaitsForAnAtMostOnceWebhook(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		service, shards := newService(t)
		shards[0].timers["once"] = time.Hour
		shards[0].settle = func(string) bool { return true }
		began := time.Now()
		service.deps.PostsOnce = func(string) (id string, busy bool) {
			switch took := time.Since(began); {
			case len(shards[0].timers) > 0 || took > maxWait+time.Second:
				return "", false
			case took < time.Millisecond:
				return "", true
			}
			return "once", true
		}
		response, err := service.Advance(t.Context(), oneDay)
		if err != nil || !response.Now.AsTime().Equal(start.Add(time.Hour)) || response.WaitsFor != `timer "once": no worker` {
			t.Errorf("during the post: got %v, %v", response, err)
		}
		response, err = service.Advance(t.Context(), oneDay)
		if err != nil || !response.Now.AsTime().Equal(start.Add(25*time.Hour)) || response.WaitsFor != "" {
			t.Errorf("after it: got %v, %v", response, err)
		}
	})
}

func TestClocksAreSavedByNamespace(t *testing.T) {
	t.Parallel()
	service, _ := newService(t)
	if _, err := service.Advance(t.Context(), oneDay); err != nil {
		t.Fatal(err)
	}
	restarted := NewClocks(start.AddDate(1, 0, 0), time.Now)
	if err := restarted.Load(service.deps.Clocks.dir); err != nil {
		t.Fatal(err)
	}
	for namespace, want := range map[string]time.Time{"default": start.AddDate(0, 0, 1), "other": start} {
		if got := time.UnixMilli(restarted.Now(namespace)); !got.Equal(want) {
			t.Errorf("namespace %s is at %v, want %v", namespace, got, want)
		}
	}
}

// A server that was killed during an advance came back with an earlier clock, and fired the runs of days again.
func TestClockIsSavedBeforeTimersFire(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		service, shards := newService(t)
		shards[0].timers = map[string]time.Duration{"a": 6 * time.Second, "b": 12 * time.Second, "c": 5 * time.Hour}
		shards[0].settle = func(id string) bool {
			clocks := service.deps.Clocks
			saved := max(start.UnixMilli(), clocks.dir.Record().TestClocks["default"])
			if behind := clocks.Now("default") - saved; behind > raftfsm.ClockBackMillis {
				t.Errorf("%s fires while the saved clock is %d ms behind", id, behind)
			}
			return true
		}
		if _, err := service.Advance(t.Context(), oneDay); err != nil {
			t.Fatal(err)
		}
	})
}

func TestLoadRefusesTheOtherKindOfDataDirectory(t *testing.T) {
	t.Parallel()
	simulated, realTime := openDir(t), openDir(t)
	err := errors.Join(NewClocks(start, time.Now).Load(simulated), realTime.JoinCluster(datadir.Cluster{ID: "c", Shards: 1}))
	if err != nil {
		t.Fatal(err)
	}
	if NewClocks(time.Time{}, time.Now).Load(simulated) == nil {
		t.Error("a directory with test clocks was opened in real time")
	}
	if NewClocks(start, time.Now).Load(realTime) == nil {
		t.Error("a cluster in real time was given test clocks")
	}
	if err := NewClocks(time.Now().AddDate(51, 0, 0), time.Now).Load(openDir(t)); !errors.Is(err, ErrStartTooFar) {
		t.Errorf("a start in 51 years: %v", err)
	}
}

func TestInvalidRequestsNameTheirField(t *testing.T) {
	t.Parallel()
	simulated, _ := newService(t)
	realTime := NewService(Deps{Clocks: NewClocks(time.Time{}, time.Now)})
	for _, test := range []struct {
		field   string
		service *Service
		request *carillonv1.AdvanceClockRequest
	}{
		{"clock", realTime, oneDay},
		{"by", simulated, &carillonv1.AdvanceClockRequest{}},
		{"by", simulated, &carillonv1.AdvanceClockRequest{By: oneDay.By, To: timestamppb.New(start)}},
		{"to", simulated, &carillonv1.AdvanceClockRequest{To: timestamppb.New(start.Add(-time.Second))}},
		{"to", simulated, &carillonv1.AdvanceClockRequest{To: timestamppb.New(time.Now().AddDate(51, 0, 0))}},
		{"wait", simulated, &carillonv1.AdvanceClockRequest{By: oneDay.By, Wait: durationpb.New(time.Minute)}},
	} {
		_, err := test.service.Advance(t.Context(), test.request)
		if invalid, ok := errors.AsType[*shard.InvalidError](err); !ok || invalid.Field != test.field {
			t.Errorf("%v: got %v, want an error about %s", test.request, err, test.field)
		}
	}
}
