package metadata_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/metadata/metadatatest"
	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

func startStore(t *testing.T, state *metadata.State) *metadata.Store {
	return metadatatest.Start(t, new(peerrpctest.Network).Node("n1"), state)
}

// Concurrent changes each proposed the whole state again and again: 32 of them took up to 200 entries.
func TestOneEntryForEachUpdate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const updates = 33
		store := startStore(t, metadatatest.State(2, "n1"))
		before := store.Replica().Status().LastIndex
		for range 2 { // the second round changes nothing
			err := loop.Each(updates, func(i int) error {
				queue := &logv1.Queue{Namespace: "default", Name: fmt.Sprint("q", i), Concurrency: 1}
				return store.UpdateRecords(t.Context(), "default", func(all *logv1.Tenancy) error {
					return metadata.AddFromBackup(all, &logv1.Tenancy{Queues: []*logv1.Queue{queue}})
				})
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		entries := store.Replica().Status().LastIndex - before
		if queues := len(store.State().Tenancy.Queues); entries != updates || queues != updates {
			t.Errorf("%d updates took %d entries and left %d queues", updates, entries, queues)
		}
	})
}

func TestAnUpdateThatWasOvertakenStartsOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		store := startStore(t, metadatatest.State(2, "n1"))
		attempts := 0
		state, err := store.Update(t.Context(), func(next *metadata.State) error {
			attempts++
			next.SplitTo = 4
			if attempts > 1 {
				return nil
			}
			other := store.State().Next()
			other.Recovered = "first"
			return store.Replica().Commit(t.Context(), other)
		})
		if err != nil || attempts != 2 || state.SplitTo != 4 || state.Recovered != "first" {
			t.Errorf("got %+v and %v after %d attempts, want both changes after 2", state, err, attempts)
		}
	})
}

func TestUpdatesNameTheNodesThatHoldTheLevelBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		state := metadatatest.State(1, "n1", "n2")
		state.Level = metadata.UpdatesLevel
		state.Members["n2"] = metadata.Member{ID: "n2", Disk: "d2", Level: state.Level}
		err := startStore(t, state).UpdateRecords(t.Context(), "shop", func(*logv1.Tenancy) error { return nil })
		if err == nil || !strings.Contains(err.Error(), "upgrade and start n2") {
			t.Errorf("got %v", err)
		}
	})
}

func TestALeaderTaskRunsOnceForEachLeadership(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		store := metadatatest.NewStore(new(peerrpctest.Network).Node("n1"))
		var begun, ended atomic.Int32
		go store.RunAsLeader(t.Context(), func(ctx context.Context, _ *metadata.Replica) {
			begun.Add(1)
			<-ctx.Done()
			ended.Add(1)
		})
		expect := func(wantBegun, wantEnded int32) {
			t.Helper()
			time.Sleep(time.Minute)
			if begun.Load() != wantBegun || ended.Load() != wantEnded {
				t.Fatalf("%d tasks began and %d ended, want %d and %d", begun.Load(), ended.Load(), wantBegun, wantEnded)
			}
		}
		expect(0, 0)
		first := metadatatest.Lead(t, store, "n1")
		expect(1, 0)
		first.Fail(errors.New("the disk hangs"))
		expect(1, 1)
		metadatatest.Lead(t, store, "n1")
		expect(2, 1)
	})
}
