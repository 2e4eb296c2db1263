package backup

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

func (c *cluster) change(t *testing.T, change func(*logv1.Tenancy)) {
	t.Helper()
	if _, err := c.store.UpdateTenancy(t.Context(), func(all *logv1.Tenancy) error { change(all); return nil }); err != nil {
		t.Fatal(err)
	}
}

func (c *cluster) merge(t *testing.T, file []byte, options *carillonv1.MergeOptions, want *carillonv1.RestoreResponse) {
	t.Helper()
	got, err := c.Merge(t.Context(), bytes.NewReader(file), options)
	if err != nil {
		t.Fatal(err)
	}
	got.MapVersion = 0
	if !proto.Equal(got, want) {
		t.Errorf("with %v: got %v, want %v", options, got, want)
	}
}

// shopAndBlog is a cluster with two tenants, each with timers, a paused queue and a token.
func shopAndBlog(t *testing.T) (c *cluster, file []byte) {
	c = newCluster(t, 4)
	for i := range 2*raftfsm.MaxBatchItems + 1 {
		c.schedule(t, "shop", fmt.Sprint("order-", i), time.Hour, nil)
	}
	c.schedule(t, "blog", "post", time.Hour, nil)
	c.schedule(t, "blog", "once", time.Second, &logv1.Extra{AtMostOnce: true})
	c.change(t, func(all *logv1.Tenancy) {
		for _, name := range []string{"shop", "blog"} {
			all.Queues = append(all.Queues, &logv1.Queue{Namespace: name, Name: "q", PausedUntilMs: 1 << 60})
			all.Tokens = append(all.Tokens, &logv1.Token{Name: name, Hash: []byte(name), Namespaces: []string{name}})
		}
		all.Tokens = append(all.Tokens, &logv1.Token{Name: "revoked", Revoked: true})
	})
	return c, c.backupWith(t, &carillonv1.BackupRequest{IncludeTokens: true})
}

func TestMergeIntoAnotherCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, file := shopAndBlog(t)
		to := newNamedCluster(t, "other", 3)
		to.schedule(t, "shop", "order-7", time.Minute, nil)

		_, err := to.Merge(t.Context(), bytes.NewReader(file), &carillonv1.MergeOptions{Namespace: "shpo"})
		if !strings.Contains(fmt.Sprint(err), "has nothing of it") || len(to.store.State().FirstTerms) > 0 {
			t.Errorf("a mistyped namespace: %v, and the first terms %v", err, to.store.State().FirstTerms)
		}

		to.merge(t, file, &carillonv1.MergeOptions{Namespace: "blog"},
			&carillonv1.RestoreResponse{Timers: 2, Paused: 1, Tokens: 1})
		state := to.store.State()
		if state.FirstTerms[2] < metadata.TermLeap || state.Tenancy.Queue("blog", "q") == nil ||
			state.Tenancy.Queue("shop", "q") != nil {
			t.Errorf("got the first terms %v and %v", state.FirstTerms, state.Tenancy.Stored)
		}

		time.Sleep(time.Minute)
		to.unavailable = 5
		to.merge(t, file, &carillonv1.MergeOptions{},
			&carillonv1.RestoreResponse{Timers: 2 * raftfsm.MaxBatchItems, Existing: 3, Tokens: 1})
		if after := to.store.State().FirstTerms; !maps.Equal(after, state.FirstTerms) {
			t.Errorf("the second merge has cost another election: %v after %v", after, state.FirstTerms)
		}
	})
}

// A merge that repairs a mistake must not undo what the operator has done on purpose since.
func TestMergeIntoItsOwnCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, file := shopAndBlog(t)
		cancel := &logv1.Cancel{Namespace: "blog", Id: "post"}
		command := &raftfsm.Command{Kind: &logv1.Command_Cancel{Cancel: cancel}}
		if _, err := c.ApplyIdempotent(t.Context(), carillonv1.ShardOf("blog", "post", len(c.shards)), command); err != nil {
			t.Fatal(err)
		}
		c.change(t, func(all *logv1.Tenancy) {
			metadata.Queues.Delete(all, "shop", "q") // resumed
			metadata.BeginDeletion(all, "blog", raftfsm.NewestLevel)
		})
		_, err := c.Merge(t.Context(), bytes.NewReader(file), &carillonv1.MergeOptions{Namespace: "blog"})
		if !strings.Contains(fmt.Sprint(err), "being deleted") {
			t.Errorf("into a namespace that is being deleted: %v", err)
		}
		c.change(t, func(all *logv1.Tenancy) { metadata.FinishDeletion(all, "blog") })

		c.merge(t, file, &carillonv1.MergeOptions{},
			&carillonv1.RestoreResponse{Existing: 2*raftfsm.MaxBatchItems + 2, Cancelled: 1})
		c.merge(t, file, &carillonv1.MergeOptions{Namespace: "blog", IncludeCancelled: true},
			&carillonv1.RestoreResponse{Timers: 1, Existing: 1})
		state := c.store.State()
		revoked := metadata.ByName(state.Tenancy.Stored.Tokens, "blog").Revoked
		if len(state.FirstTerms) > 0 || state.Tenancy.Queue("shop", "q") != nil ||
			state.Tenancy.Queue("blog", "q") == nil || !revoked {
			t.Errorf("got the first terms %v and %v", state.FirstTerms, state.Tenancy.Stored)
		}
	})
}

func TestBackupHasTokensOnlyIfAsked(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, withTokens := shopAndBlog(t)
		for want, file := range map[int32][]byte{0: c.backup(t), 2: withTokens} {
			to := newNamedCluster(t, "other", 1)
			restored, err := to.Restore(t.Context(), bytes.NewReader(file), false)
			if err != nil || restored.Tokens != want || len(to.store.State().Tenancy.Grants) != int(want) {
				t.Errorf("got %v and %v, want %d tokens", restored, err, want)
			}
		}
	})
}

func TestPartialBackup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := shopAndBlog(t)
		partial := &carillonv1.BackupRequest{AllowPartial: true}
		c.shards[1].leaderlessUntil = time.Now().Add(c.deps.Peers.CommitTimeout() / 2)
		if header, err := Verify(bytes.NewReader(c.backupWith(t, partial))); err != nil || header.Partial != nil {
			t.Errorf("during an election: got %v and %v", header, err)
		}

		c.shards[1].leaderlessUntil = time.Now().Add(time.Hour)
		err := c.Backup(t.Context(), nil, func(*carillonv1.BackupChunk) error { return nil })
		if !strings.Contains(fmt.Sprint(err), "shard 1 has no leader") {
			t.Errorf("without being asked: %v", err)
		}
		header, err := Verify(bytes.NewReader(c.backupWith(t, partial)))
		if err != nil {
			t.Fatal(err)
		}
		want := uint64(2*raftfsm.MaxBatchItems+3) - uint64(c.shards[1].fsm.Stats().Pending)
		if !slices.Equal(header.Partial.GetLeftOut(), []uint32{1}) || header.Partial.Shards != 4 || header.Timers != want {
			t.Errorf("got %d timers and %v, want %d", header.Timers, header.Partial, want)
		}
	})
}
