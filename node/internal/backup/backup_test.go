package backup

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/metadata/metadatatest"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport"
)

// fakeShard is a real state machine without Raft.
type fakeShard struct {
	fsm   *raftfsm.FSM
	index uint64
	// holdFails is how many more holds run out before they are resumed.
	holdFails       int
	leaderlessUntil time.Time
}

func (f *fakeShard) Hold(time.Duration) (*raftfsm.Snapshot, func(context.Context) error, error) {
	snapshot, err := f.fsm.Snapshot()
	return snapshot, func(context.Context) error {
		if f.holdFails == 0 {
			return nil
		}
		f.holdFails--
		return shard.ErrUnavailable
	}, err
}

// cluster is one node that leads all shards.
type cluster struct {
	*Service
	store  *metadata.Store
	shards []*fakeShard
	// unavailable is how many more commands of Apply fail.
	unavailable int
}

func newCluster(t *testing.T, shards int) *cluster { return newNamedCluster(t, "test-cluster", shards) }

func newNamedCluster(t *testing.T, id string, shards int) *cluster {
	state := metadatatest.State(shards, "n1")
	state.ClusterID = id
	peers := new(peerrpctest.Network).Node("n1")
	c := &cluster{store: metadatatest.Start(t, peers, state)}
	for id := range shards {
		c.shards = append(c.shards, &fakeShard{fsm: raftfsm.New(raftfsm.Options{Shard: uint32(id)})})
	}
	c.Service = New(Config{ClockGuard: time.Second}, Deps{
		Peers:    peers,
		Metadata: c.store,
		Reports:  c,
		Router:   c,
		Shard:    func(id int) (Shard, bool) { return c.shards[id], true },
		Now:      time.Now,
		Logger:   slog.New(slog.DiscardHandler),
	})
	return c
}

func (c *cluster) Gather(context.Context, *metadata.State) nodereport.Reports {
	report := &logv1.NodeReport{}
	for id, s := range c.shards {
		leading := !time.Now().Before(s.leaderlessUntil)
		report.Replicas = append(report.Replicas, &logv1.ReplicaReport{Shard: uint32(id), Leading: leading})
	}
	return nodereport.Reports{"n1": report}
}

func (c *cluster) ApplyIdempotent(_ context.Context, id int, command *raftfsm.Command) (raftfsm.Result, error) {
	s := c.shards[id]
	s.index++
	entry := &logv1.Entry{
		Epoch:    max(1, c.store.State().FirstTerms[id]), // package replica sees to this
		Level:    raftfsm.NewestLevel,
		ClockMs:  time.Now().UnixMilli(),
		Commands: []*raftfsm.Command{command},
	}
	applied, err := s.fsm.Apply(s.index, raftfsm.EncodeEntry(entry, nil))
	if err != nil {
		return raftfsm.Result{}, err
	}
	return applied.Results[0], shard.ErrOf(applied.Results[0])
}

func (c *cluster) Apply(ctx context.Context, commands []*raftfsm.Command) []transport.Outcome {
	outcomes := make([]transport.Outcome, len(commands))
	for i, command := range commands {
		if c.unavailable > 0 {
			c.unavailable--
			outcomes[i].Err = shard.ErrUnavailable
			continue
		}
		m := command.GetMerge()
		outcomes[i].Result, outcomes[i].Err = c.ApplyIdempotent(ctx, carillonv1.ShardOf(m.Namespace, m.Id, len(c.shards)), command)
	}
	return outcomes
}

func (c *cluster) schedule(t *testing.T, namespace, id string, in time.Duration, extra *logv1.Extra) {
	t.Helper()
	timer := &logv1.Schedule{Namespace: namespace, Id: id, Queue: "q", DueMs: time.Now().Add(in).UnixMilli(), Extra: extra}
	command := &raftfsm.Command{Kind: &logv1.Command_Schedule{Schedule: timer}}
	if _, err := c.ApplyIdempotent(t.Context(), carillonv1.ShardOf(namespace, id, len(c.shards)), command); err != nil {
		t.Fatal(err)
	}
}

func (c *cluster) backup(t *testing.T) []byte {
	t.Helper()
	return c.backupWith(t, nil)
}

func (c *cluster) backupWith(t *testing.T, request *carillonv1.BackupRequest) []byte {
	t.Helper()
	var file []byte
	err := c.Backup(t.Context(), request, func(chunk *carillonv1.BackupChunk) error {
		file = append(file, chunk.Data...)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// finish does the leader's part of a restore, and returns how many timers the cluster then has.
func (c *cluster) finish(t *testing.T) uint64 {
	t.Helper()
	if err := c.Finish(t.Context(), c.store.Replica(), c.store.State()); err != nil {
		t.Fatal(err)
	}
	header, err := Verify(bytes.NewReader(c.backup(t)))
	if err != nil {
		t.Fatal(err)
	}
	return header.Timers
}

func TestRestoreIntoOtherShards(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		from, to := newCluster(t, 4), newCluster(t, 3)
		for i := range 20 {
			from.schedule(t, "shop", fmt.Sprint("order-", i), time.Hour, nil)
		}
		from.schedule(t, "shop", "soon", time.Second, &logv1.Extra{AtMostOnce: true})
		from.schedule(t, "shop", "later", time.Hour, &logv1.Extra{AtMostOnce: true})
		from.schedule(t, "closing", "left-out", time.Hour, nil)
		_, err := from.store.UpdateTenancy(t.Context(), func(all *logv1.Tenancy) error {
			metadata.BeginDeletion(all, "closing", raftfsm.NewestLevel)
			return metadata.Queues.Put(all, &logv1.Queue{Namespace: "shop", Name: "q", Concurrency: 3})
		})
		if err != nil {
			t.Fatal(err)
		}
		from.shards[2].holdFails = 2 * maxConcurrent // each attempt must release its snapshots

		restored, err := to.Restore(t.Context(), bytes.NewReader(from.backup(t)), true)
		if err != nil || restored.Timers != 22 || restored.Paused != 1 {
			t.Fatalf("got %v and %v, want 22 timers of which 1 is paused", restored, err)
		}
		if state := to.store.State(); state.Restore.Phase != metadata.RestoreHeld || state.FirstTerms[2] < metadata.TermLeap {
			t.Errorf("got %+v and the first terms %v", state.Restore, state.FirstTerms)
		}
		if _, err := to.EndRestore(t.Context(), &carillonv1.EndRestoreRequest{}); err != nil {
			t.Fatal(err)
		}
		if timers, tenancy := to.finish(t), to.store.State().Tenancy; timers != 22 || tenancy.Queue("shop", "q") == nil {
			t.Errorf("got %d timers and %v", timers, tenancy.Stored)
		}
	})
}

func TestNothingStaysOfARestoreThatFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		from, to := newCluster(t, 2), newCluster(t, 2)
		from.schedule(t, "shop", "a", time.Hour, nil)
		file := from.backup(t)
		expect := func(err error, want string) {
			t.Helper()
			if !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
		_, err := from.Restore(t.Context(), bytes.NewReader(file), false)
		expect(err, "it has timers")
		_, err = to.Restore(t.Context(), bytes.NewReader(file[:len(file)-1]), false)
		expect(err, "cut short")
		if kept, got := from.finish(t), to.finish(t); kept != 1 || got != 0 {
			t.Errorf("the cluster in use has %d timers and the empty one %d", kept, got)
		}
		_, err = to.EndRestore(t.Context(), &carillonv1.EndRestoreRequest{Abort: true})
		expect(err, "no restore is held")
	})
}

func TestBackupsThatNobodyReadsAreEnded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		for i := range maxConcurrent + 1 {
			_, err := c.hold(&logv1.BackupStep{Id: fmt.Sprint(i), Shards: []uint32{0}})
			if refused := err != nil; refused != (i == maxConcurrent) {
				t.Errorf("backup %d: %v", i, err)
			}
		}
		time.Sleep(idleTimeout + time.Second)
		c.backup(t)
	})
}

// No byte of a backup can be changed, taken away or added unnoticed.
func TestDamagedBackups(t *testing.T) {
	t.Parallel()
	var whole []byte
	var encoder Encoder
	record := &logv1.Record{Timer: &logv1.Schedule{Namespace: "default", Id: "a", Queue: "q"}, Accepted: 1, Revision: 1}
	for _, frame := range []*logv1.BackupFrame{
		{Header: &logv1.BackupHeader{Timers: 1, Revision: 1}},
		{Records: []*logv1.Record{record}},
		{End: true},
	} {
		piece, err := encoder.Encode(frame)
		if err != nil {
			t.Fatal(err)
		}
		whole = append(whole, piece...)
	}
	if header, err := Verify(iotest.OneByteReader(bytes.NewReader(whole))); err != nil || header.Timers != 1 {
		t.Fatalf("got %v and %v", header, err)
	}
	for i := range whole {
		changed := bytes.Clone(whole)
		changed[i] ^= 4
		for _, file := range [][]byte{changed, whole[:i], slices.Insert(bytes.Clone(whole), i+1, 0)} {
			if _, err := Verify(bytes.NewReader(file)); !strings.Contains(fmt.Sprint(err), "at byte") {
				t.Errorf("%q: %v", file, err)
			}
		}
	}
}
