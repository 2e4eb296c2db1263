package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/node/internal/metadata"
)

// chain schedules one timer after the other until stop is called, which returns how many.
func chain(t *testing.T, cl *client.Client) (acked *atomic.Int64, stop func() int64) {
	acked = new(atomic.Int64)
	var over atomic.Bool
	var writing sync.WaitGroup
	writing.Go(func() {
		for ; !over.Load(); acked.Add(1) {
			ctx, cancel := context.WithTimeout(t.Context(), testWait)
			_, err := cl.Schedule(ctx, client.Timer{ID: fmt.Sprintf("chain/%07d", acked.Load()), After: time.Hour, Queue: "later"})
			if cancel(); err != nil {
				t.Error(err)
				return
			}
		}
	})
	stop = func() int64 { over.Store(true); writing.Wait(); return acked.Load() }
	t.Cleanup(func() { stop() })
	poller.Eventually(t, func() error {
		if acked.Load() < 30 {
			return errors.New("the chain does not grow")
		}
		return nil
	})
	return acked, stop
}

// links counts the timers of a chain, in which none may be missing.
func links(t *testing.T, cl *client.Client) (n int64) {
	t.Helper()
	for s, err := range cl.List(t.Context(), client.ListQuery{Prefix: "chain/", Limit: 1000}) {
		if err != nil || s.ID != fmt.Sprintf("chain/%07d", n) {
			t.Fatalf("link %d is %q, %v", n, s.ID, err)
		}
		n++
	}
	return n
}

// A backup that is taken under writes is one instant. In a cluster of another shape nothing stays of one that is cut
// short or aborted; what is held stays so over a restart, and then fires under higher tokens.
func TestBackupAndRestore(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx, from, to := t.Context(), newTestCluster(t, 4), newTestCluster(t, 3)
		config := to.config("n1", 1)
		to.start(config)
		from.startThreeNodes()
		cl := from.client()
		for i := range 8 { // more than one Import for a shard
			_, err := cl.Schedule(ctx, client.Timer{
				ID:         fmt.Sprint("due/", i),
				Queue:      "q",
				AtMostOnce: i == 0,
				Payload:    make([]byte, 60<<10),
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		acked, stop := chain(t, cl)
		var file bytes.Buffer
		before := acked.Load()
		poller.Eventually(t, func() error { file.Reset(); return cl.Backup(ctx, &file, nil) })
		stop()
		_, err := cl.Restore(ctx, bytes.NewReader(file.Bytes()), client.RestoreOptions{})
		if !strings.Contains(fmt.Sprint(err), "it has timers") {
			t.Errorf("over timers: %v", err)
		}
		from.stopAll()

		to.waitReady()
		cl = to.client()
		_, err = cl.Restore(ctx, bytes.NewReader(file.Bytes()[:file.Len()-1]), client.RestoreOptions{})
		if !strings.Contains(fmt.Sprint(err), "cut short") {
			t.Fatalf("without its last byte: %v", err)
		}
		to.await(client.ClusterChange{}, nil)
		hold := func() client.Restored {
			to.awaitInSync(0)
			done, err := cl.Restore(ctx, bytes.NewReader(file.Bytes()), client.RestoreOptions{Hold: true})
			if err != nil || done.Paused != 1 {
				t.Fatalf("%+v, %v", done, err)
			}
			return done
		}
		hold()
		to.await(cl.AbortRestore(ctx))
		done := hold()
		to.stop("n1")
		to.restart(config)
		to.waitReady()
		cl = to.client()
		worker := work(t, cl, "q")
		if n := links(t, cl); n < before || n != done.Timers-8 {
			t.Errorf("%d links of %d timers; %d were acknowledged before", n, done.Timers, before)
		}
		released := time.Now().Add(-time.Millisecond)
		to.await(cl.ReleaseRestore(ctx))
		for _, d := range worker.wait(t, "due/", 7) {
			if d.ID == "due/0" || d.Epoch < metadata.TermLeap || d.HandedOut.Before(released) || len(d.Payload) != 60<<10 {
				t.Errorf("%s came under epoch %d, %v after the release", d.ID, d.Epoch, d.HandedOut.Sub(released))
			}
		}
		to.schedule("after", 5)
	})
}

// A scheduled backup of a lost cluster is merged into one that is in use, while that is written to. Its timers fire
// under higher tokens, and a timer that both have stays the new cluster's.
func TestScheduledBackupIsMerged(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx, from, to := t.Context(), newTestCluster(t, 2), newTestCluster(t, 3)
		config := from.config("n1", 1)
		config.Backups = BackupConfig{To: t.TempDir(), Every: time.Second}
		from.start(config)
		to.startAll(3)
		from.waitReady()
		for _, id := range []string{"due/both", "due/lost-1", "due/lost-2"} {
			must(from.client().Schedule(ctx, client.Timer{ID: id, Queue: "q", Payload: []byte("old")}))
		}
		written := time.Now()
		var file []byte
		poller.Eventually(t, func() error {
			status, err := from.client().Status(ctx)
			if err != nil || !status.Backups.Last.After(written) {
				return fmt.Errorf("no backup yet: %+v, %w", status.Backups, err)
			}
			file, err = os.ReadFile(status.Backups.LastLocation)
			return err
		})
		from.stopAll()

		cl := to.client()
		must(cl.Schedule(ctx, client.Timer{ID: "due/both", After: time.Hour, Queue: "q", Payload: []byte("new")}))
		_, stop := chain(t, cl)
		worker := work(t, cl, "q")
		merged, err := cl.Merge(ctx, bytes.NewReader(file), client.MergeOptions{})
		if err != nil || merged.Timers+merged.Existing+merged.Finished != 3 || merged.Existing == 0 {
			t.Fatalf("%+v, %v", merged, err)
		}
		for _, d := range worker.wait(t, "due/", 2) {
			if d.ID == "due/both" || d.Epoch < metadata.TermLeap || d.Revision < metadata.TermLeap {
				t.Errorf("%s came under epoch %d and revision %d", d.ID, d.Epoch, d.Revision)
			}
		}
		if acked, found := stop(), links(t, cl); found != acked {
			t.Errorf("%d timers were accepted, %d are there", acked, found)
		}
	})
}
