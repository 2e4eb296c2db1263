package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// Shards are doubled twice under writes, the second time while a node is away. No list on the way misses a timer or has it twice.
func TestSplit(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx, c := t.Context(), newTestCluster(t, 1)
		configs := c.startThreeNodes()
		cl := c.client("n1", "n2")
		if _, err := cl.Split(ctx, 3); !strings.Contains(fmt.Sprint(err), "invalid shards 3: expected twice the 1") {
			t.Errorf("to 3: %v", err)
		}
		acked, stop := chain(t, cl)
		for _, shards := range []int{2, 4} {
			if shards == 4 {
				c.stop("n3")
			}
			if _, err := cl.Split(ctx, shards); err != nil {
				t.Fatal(err)
			}
			poller.Eventually(t, func() error {
				least := acked.Load()
				if n, err := cl.Count(ctx, client.CountQuery{}); err == nil && (n < least || n > acked.Load()+1) {
					t.Fatalf("%d timers, want %d to %d", n, least, acked.Load()+1)
				}
				if s, err := cl.Status(ctx); s.Shards != shards {
					return fmt.Errorf("%+v, %v", s, err)
				}
				return nil
			})
		}
		timers := stop()
		c.restart(configs[2])
		c.awaitInSync(timers)
		if n := links(t, cl); n != timers {
			t.Errorf("%d of %d timers are listed", n, timers)
		}
		worker := work(t, cl, "later")
		for i := range 20 {
			if _, err := cl.FireNow(ctx, fmt.Sprintf("chain/%07d", i), client.Change{}); err != nil {
				t.Fatal(err)
			}
		}
		for _, d := range worker.wait(t, "chain/", 20) {
			if d.Shard != carillonv1.ShardOf("", d.ID, 4) || d.Shard > 0 && d.Epoch < metadata.TermLeap {
				t.Errorf("%s came from shard %d under epoch %d", d.ID, d.Shard, d.Epoch)
			}
		}
	})
}

// The leader died after the cut, when the new shard had nothing: the half is unavailable, and the next attempt brings all of it over.
func TestSplitGoesOnAfterTheCut(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		ctx, c := t.Context(), newTestCluster(t, 1)
		config := c.config("n1", 1)
		n := c.start(config)
		c.waitReady()
		c.schedule("t", 20)
		_, err := n.router.ApplyIdempotent(ctx, 0, &raftfsm.Command{
			Kind: &logv1.Command_Gate{Gate: &logv1.Gate{Step: raftfsm.FenceCut, Modulus: 2, Shards: 2}},
		})
		if err != nil {
			t.Fatal(err)
		}
		if count, err := n.router.Count(ctx, raftfsm.ListQuery{Count: true}); err == nil {
			t.Errorf("%d timers are counted without the half", count)
		}
		c.stop("n1")
		c.restart(config)
		c.waitReady()
		c.await(c.client().Split(ctx, 0))
		c.awaitInSync(20)
	})
}
