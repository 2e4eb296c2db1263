package metadata

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
	"github.com/carillon-timers/carillon/shard/group"
)

// badDisk stores nothing while it is full, and no entry while it hangs.
type badDisk struct {
	*raft.InmemStore
	full  atomic.Bool
	hangs atomic.Pointer[chan struct{}] // closed when it hangs no more
}

func (d *badDisk) SetUint64(key []byte, value uint64) error {
	if d.full.Load() {
		return errors.New("no space left on device")
	}
	return d.InmemStore.SetUint64(key, value)
}

func (d *badDisk) StoreLogs(entries []*raft.Log) error {
	if hangs := d.hangs.Load(); hangs != nil {
		<-*hangs
	}
	return d.InmemStore.StoreLogs(entries)
}

func (d *badDisk) StoreLog(entry *raft.Log) error { return d.StoreLogs([]*raft.Log{entry}) }

// replicaOn is a replica of the metadata group on a disk.
type replicaOn struct {
	*Replica
	disk      *badDisk
	transport *raft.InmemTransport
	ended     chan error // gets the error of its end
}

// metadataReplicas are those of one metadata group; stop ends them.
func metadataReplicas(t *testing.T, ids ...string) (all []*replicaOn, stop func()) {
	var servers []raft.Server
	for _, id := range ids {
		servers = append(servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	for _, id := range ids {
		c := group.DefaultConfig()
		c.Node, c.Name, c.EntryCommands = id, "directory", 1
		d := &replicaOn{disk: &badDisk{InmemStore: raft.NewInmemStore()}, ended: make(chan error, 1)}
		_, d.transport = raft.NewInmemTransportWithTimeout(raft.ServerAddress(id), time.Second)
		var err error
		d.Replica, err = New(Deps{Peers: new(peerrpctest.Network).Node(id)}).Open(c, group.Deps{
			Transport: d.transport,
			Logger:    slog.New(slog.DiscardHandler),
			Stores:    &group.Stores{Log: d.disk, Stable: d.disk, Snapshots: raft.NewInmemSnapshotStore()},
		})
		if err == nil {
			err = d.Bootstrap(servers)
		}
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, d)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for _, d := range all {
		for _, other := range all {
			d.transport.Connect(other.transport.LocalAddr(), other.transport)
		}
		running.Go(func() { d.ended <- d.Run(ctx) })
	}
	return all, func() {
		cancel()
		running.Wait()
	}
}

// A metadata group whose term cannot be written ended the process with a panic of Raft, and all shards with it. Its
// replica stops alone.
func TestDirectoryOnAFullDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		all, stop := metadataReplicas(t, "n1")
		defer stop()
		time.Sleep(100 * time.Millisecond) // it runs, and has not voted
		all[0].disk.full.Store(true)
		var failed *group.DiskError
		if err := <-all[0].ended; !errors.As(err, &failed) {
			t.Errorf("got %v", err)
		}
	})
}

// The disk of the metadata group's leader hung, and it kept the lead for as long as a write may take and longer: for 19 to
// 41 s no node could join. Another leads after a few seconds.
func TestDirectoryLeaderWhoseDiskHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		all, stop := metadataReplicas(t, "n1", "n2", "n3")
		defer stop()
		leader := func(not *replicaOn) *replicaOn {
			for {
				for _, d := range all {
					if d != not && d.Holds() {
						return d
					}
				}
				time.Sleep(10 * time.Millisecond)
			}
		}
		old := leader(nil)
		hangs := make(chan struct{})
		defer close(hangs)
		old.disk.hangs.Store(&hangs)
		create := createEntry("c1")
		began := time.Now()
		go func() { _ = old.propose(t.Context(), createEntry("c2")) }()
		next := leader(old)
		if err := next.propose(t.Context(), create); err != nil {
			t.Error(err)
		}
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("%s leads and has taken the entry after %v", next.Leader(), took)
		}
	})
}
