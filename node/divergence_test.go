package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/replica"
)

// A replica whose state is another than that of the others, though all its files are whole, finds out and is built anew.
func TestAReplicaThatDiffersIsBuiltAnew(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 2)
		first := c.startWithEarlySnapshots()
		cl := c.client()
		for i := range 260 {
			_, err := cl.Schedule(t.Context(), client.Timer{
				ID:    fmt.Sprintf("{%s}%d", idOf(i%2, 2), i),
				After: time.Hour,
				Queue: "q",
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		c.stopWithSnapshots("n1")
		shards := filepath.Join(first.Dir, datadir.ShardsDir)
		theirs, ours := filepath.Join(shards, "1", "snapshots"), filepath.Join(shards, "0", "snapshots")
		if err := errors.Join(os.RemoveAll(ours), os.CopyFS(ours, os.DirFS(theirs))); err != nil {
			t.Fatal(err)
		}
		if found, err := os.ReadDir(ours); err != nil || len(found) == 0 {
			t.Fatal("there are no snapshots:", err)
		}
		n := c.start(first)
		poller.Eventually(t, func() error {
			r := n.replicas.Replica(0)
			if r == nil || r.Reopened() == 0 || r.Shard() == nil {
				return errors.New("it is not built anew")
			}
			own, other := nodereport.ReplicaOf(n.reporter.Report(), 0), nodereport.ReplicaOf(c.nodes["n2"].reporter.Report(), 0)
			if verdict, index := replica.CompareStates(own, other); verdict != replica.Same {
				return fmt.Errorf("verdict %v at entry %d", verdict, index)
			}
			return nil
		})
		if n.replicas.Replica(1).Reopened() != 0 {
			t.Error("the other replica was built anew, too")
		}
	})
}
