package node

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"testing"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// Concurrent changes of the metadata each proposed the whole state again and again: 32 of them took up to 200 entries.
func TestOneEntryForEachChange(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const changes = 33
		c := newTestCluster(t, 1)
		c.startAll(3)
		entries := func() (applied, version uint64) {
			for _, n := range c.nodes {
				applied = max(applied, n.metadata.Replica().Status().Applied)
				version = max(version, n.state().Version)
			}
			return applied, version
		}
		setAll := func() {
			var calls sync.WaitGroup
			for i := range changes {
				calls.Go(func() {
					queue := &logv1.Queue{Namespace: "default", Name: fmt.Sprint("q", i), Concurrency: 1}
					err := c.nodes[fmt.Sprint("n", 1+i%3)].metadata.UpdateRecords(t.Context(), "default", func(all *logv1.Tenancy) error {
						return metadata.AddFromBackup(all, &logv1.Tenancy{Queues: []*logv1.Queue{queue}})
					})
					if err != nil {
						t.Error(err)
					}
				})
			}
			calls.Wait()
		}
		appliedBefore, versionBefore := entries()
		setAll()
		setAll() // changes nothing
		applied, version := entries()

		const others = 6 // what a cluster that has just formed may still write of its members and leaders
		if applied-appliedBefore > changes+others || version-versionBefore < changes {
			t.Errorf("%d changes took %d entries and %d versions", changes, applied-appliedBefore, version-versionBefore)
		}
	})
}

// The replica is opened again, and whoever looks at the map meanwhile sees no older one.
func TestDirectoryIsOpenedAgain(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.startAll(3)
		n := c.nodes["n1"]
		before, _ := n.metadata.Watch()
		first := n.metadata.Replica()
		first.Fail(errors.New("the disk hangs"))
		poller.Eventually(t, func() error {
			if state, _ := n.metadata.Watch(); state.Version < before.Version {
				t.Fatalf("version %d after %d", state.Version, before.Version)
			}
			if d := n.metadata.Replica(); d == nil || d == first {
				return errors.New("it is not open again")
			}
			return n.readiness()
		})
		poller.Eventually(t, func() error {
			after, _ := n.metadata.Watch()
			if other, _ := c.nodes["n2"].metadata.Watch(); after.Version != other.Version {
				return fmt.Errorf("version %d, the other node has %d", after.Version, other.Version)
			}
			return nil
		})
	})
}

var quiet = slog.New(slog.DiscardHandler)
