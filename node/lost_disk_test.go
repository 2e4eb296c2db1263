package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/metadata"
)

// startThreeNodes starts the nodes of a cluster and returns their configurations.
func (c *testCluster) startThreeNodes() (configs []Config) {
	c.t.Helper()
	for i := range 3 {
		configs = append(configs, c.config(fmt.Sprint("n", i+1), 3))
		c.start(configs[i])
	}
	c.waitReady()
	return configs
}

// awaitInSync waits until no replica of the cluster lacks anything, and counts the timers.
func (c *testCluster) awaitInSync(timers int64) {
	c.t.Helper()
	c.waitReady()
	cl := c.client()
	poller.Eventually(c.t, func() error {
		s, err := cl.Status(c.t.Context())
		if err != nil || s.Copies == 0 || s.CopiesWhole != s.Copies {
			return fmt.Errorf("%d of %d copies, problems %+v, %w", s.CopiesWhole, s.Copies, s.Troubles, err)
		}
		for id, n := range c.nodes {
			select {
			case <-n.done:
				c.t.Fatalf("%s ended: %v", id, n.err)
			default:
			}
			if left := n.dataDir.Record().PossiblyStale; len(left) > 0 {
				return fmt.Errorf("%s: possibly stale: %v", id, left)
			}
		}
		return nil
	})
	if count, err := c.client().Count(c.t.Context(), client.CountQuery{}); err != nil || count != timers {
		c.t.Errorf("%d timers, want %d; %v", count, timers, err)
	}
}

// A node whose disk is gone comes back under its name, with an empty data directory, and has all it had: the cluster
// then does without either of the others. The disk that was lost, should it turn up again, is refused.
func TestALostDisk(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 4)
		configs := c.startThreeNodes()
		c.schedule("before", 20)
		c.stop("n3")
		c.schedule("while", 20)
		kept := filepath.Join(t.TempDir(), "kept")
		if err := os.Rename(configs[2].Dir, kept); err != nil {
			t.Fatal(err)
		}
		c.restart(configs[2])
		c.awaitInSync(40)
		c.schedule("after", 20)
		c.stop("n1")
		c.schedule("without n1", 5)
		c.restart(configs[0])
		c.awaitInSync(65)

		c.stop("n3")
		old := configs[2]
		old.Dir = kept
		n3 := c.restart(old)
		<-n3.done
		if !errors.Is(n3.err, metadata.ErrDiskChanged) {
			t.Errorf("the lost disk came back: %v", n3.err)
		}
		delete(c.nodes, "n3")
		c.restart(configs[2])
		c.awaitInSync(65)
	})
}

// A replica whose log is damaged, or gone, begins anew by itself. So does the metadata group's.
func TestALostLog(t *testing.T) {
	t.Parallel()
	for store, damage := range map[string]map[string]func(path string) error{
		LogStoreBolt: {
			filepath.Join(datadir.ShardsDir, "0", datadir.BoltFile): corruptLog,
			filepath.Join(datadir.ShardsDir, "1", datadir.BoltFile): os.Remove,
			filepath.Join(datadir.MetadataDir, datadir.BoltFile):    corruptLog,
		},
		LogStoreSegment: {datadir.SegmentsDir: os.RemoveAll, filepath.Join(datadir.MetadataDir, datadir.BoltFile): os.Remove},
	} {
		t.Run(store, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				c := newTestCluster(t, 2)
				var last Config
				for i := range 3 {
					last = c.config(fmt.Sprint("n", i+1), 3)
					last.LogStore = store
					c.start(last)
				}
				c.waitReady()
				c.schedule("before", 20)
				c.stop("n3")
				c.schedule("while", 20)
				for name, do := range damage {
					if err := do(filepath.Join(last.Dir, name)); err != nil {
						t.Fatal(err)
					}
				}
				c.restart(last)
				c.awaitInSync(40)
				c.stop("n1")
				c.schedule("without n1", 5)
				c.stopAll() // the damage that had healed was the error of n3's stop
			})
		})
	}
}

// Two nodes had accepted timers while the third was down. One of the two lost its log, and could have elected the
// third: it waits for the one that knows, and says so.
func TestALostLogWaitsForWhoKnows(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		var configs []Config
		for i := range 3 {
			configs = append(configs, c.config(fmt.Sprint("n", i+1), 3))
			configs[i].LogStore = LogStoreBolt
			c.start(configs[i])
		}
		c.waitReady()
		c.stop("n2")
		c.schedule("t", 5)
		c.stop("n1")
		c.stop("n3")
		if err := os.Remove(filepath.Join(configs[2].Dir, datadir.ShardsDir, "0", datadir.BoltFile)); err != nil {
			t.Fatal(err)
		}
		n2, n3 := c.restart(configs[1]), c.restart(configs[2])
		poller.Eventually(t, func() error {
			err := n3.readiness()
			if err == nil ||
				!strings.Contains(err.Error(), "may have had a predecessor on this node; before it votes, it needs the log position of n1") {
				return fmt.Errorf("readiness: %v", err)
			}
			return nil
		})
		if r := n2.replicas.Shard(0); r != nil && r.Leader() != "" {
			t.Errorf("%s leads without those who know", r.Leader())
		}
		c.restart(configs[0])
		c.awaitInSync(5)
	})
}

// corruptLog leaves a file that is no log.
func corruptLog(path string) error {
	return os.WriteFile(path, []byte(strings.Repeat("not a log ", 2000)), 0o600)
}
