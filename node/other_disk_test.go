package node

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/carillon-timers/carillon/jepsen-lite/simdisk"
)

// The log, the snapshots and the far timers are all on Deps.Disk, and flushed there.
func TestNodeKeepsEverythingOnItsDisk(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const timers = 50
		c, simulated := newTestCluster(t, farShards), simdisk.New(1)
		config := c.farConfig()
		config.Dir = filepath.Join(t.TempDir(), "data")
		cl := c.run(config, Deps{Disk: simulated.Mount()})
		c.scheduleFar(cl, 0, timers)
		c.awaitStorage(cl, 0, timers)
		c.awaitSnapshots(cl)
		if missing := c.nodes["n1"].dataDir.MissingFile(); missing != "" {
			t.Errorf("%s counts as missing", missing)
		}
		c.stopAll()
		simulated.CutPower(0)

		expectFar(t, c.run(config, Deps{Disk: simulated.Mount()}), 0, timers)
		if _, err := os.Stat(config.Dir); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the operating system has the data directory too: %v", err)
		}
	})
}

func TestBoltIsRefusedOnAnotherDisk(t *testing.T) {
	t.Parallel()
	config := DefaultConfig()
	config.ID, config.Dir, config.LogStore = "n1", t.TempDir(), LogStoreBolt
	config.ClientAddr, config.PeerAddr, config.GossipAddr, config.HTTPAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", ""
	config.BootstrapExpect = 1
	n, err := New(config, Deps{Disk: simdisk.New(1).Mount(), Logger: quiet})
	if err == nil {
		err = n.Run(t.Context())
	}
	if err == nil || !strings.Contains(err.Error(), `invalid log store "bolt"`) {
		t.Errorf("got %v, want an invalid log store", err)
	}
}
