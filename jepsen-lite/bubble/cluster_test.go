package bubble

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// The bubble also fails this test if a goroutine outlives Close.
func TestATimerOutlivesAPowerCutOfAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, world := t.Context(), NewWorld(1, io.Discard, slog.LevelInfo)
		cluster := world.NewCluster(3, 2, func(n *Node) { n.Simulation.SegmentBytes = 256 << 10 })
		defer cluster.Close()
		must(t, cluster.Start())
		must(t, cluster.WaitReady(ctx))
		c, err := world.Dial(ctx, client.Config{Addrs: cluster.Addrs()})
		must(t, err)
		defer c.Close()
		_, err = c.Schedule(ctx, client.Timer{ID: "kept", After: time.Hour, Queue: "q"})
		must(t, err)

		for _, n := range cluster.Nodes {
			n.CutPower(0)
		}
		must(t, cluster.Start())
		must(t, cluster.WaitReady(ctx))
		_, err = c.Get(ctx, "kept")
		must(t, err)
		must(t, cluster.FindLogged(local.Damaged, local.Diverged))
		if _, err := os.Stat(cluster.Nodes[0].Config.Dir); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the data directory is on the real disk: %v", err)
		}
	})
}
