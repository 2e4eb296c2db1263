package alerts

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

var damage = []scenario{
	{
		name:    "damage/a-data-directory-is-deleted",
		strike:  func(d *drill) { d.check(os.RemoveAll(d.n2.Dir)) },
		fires:   "DataDirectoryMissing",
		mayFire: "NodeNotReady ReplicasNotInSync NodeDown",
		mend: func(d *drill) {
			d.wipe(d.n2)
			d.startNodes()
		},
	},
	{
		// The new cluster is healthy within seconds.
		name: "damage/all-disks-are-lost",
		strike: func(d *drill) {
			for _, n := range d.Nodes {
				d.wipe(n)
			}
			d.startNodes()
		},
		fires:   "ClusterIDChanged",
		mayFire: "ClusterDown NoMetadataLeader NoLeader",
	},
	{
		name: "damage/a-node-creates-a-second-cluster",
		strike: func(d *drill) {
			d.Kill()
			d.wipe(d.n1)
			setOption(d.n1, "--bootstrap-expect", "1")
			setOption(d.n1, "--join", d.n1.Gossip)
			d.check(d.n1.Start())
			d.check(d.n1.WaitReady(d.Context()))
			d.check(d.Start())
		},
		fires:   "SecondCluster ClusterIDChanged",
		mayFire: withoutMajority + " ClusterDown PeerUnreachable",
	},
	{
		name:  "damage/the-only-replica-is-unreadable",
		nodes: 1,
		args:  []string{"--log-store", "bolt", "--timeouts", "3"},
		strike: func(d *drill) {
			d.n1.Stop()
			logs, err := filepath.Glob(filepath.Join(d.n1.Dir, "shards", "0", "*.db"))
			if err != nil || len(logs) != 1 {
				d.Fatal(logs, err)
			}
			d.check(os.WriteFile(logs[0], bytes.Repeat([]byte("not a log "), 2000), 0o600))
			d.check(d.n1.Start())
		},
		fires:   "ReplicaFailed NoLeader",
		mayFire: "NodeNotReady ReplicasNotInSync ClusterDown",
	},
	{
		name:    "damage/a-bit-of-the-log-rots",
		strike:  rotLog,
		fires:   "LogDamaged",
		mayFire: "NodeDown NodeNotReady ReplicasNotInSync",
		mend: func(d *drill) {
			d.awaitSeries("min(carillon_replicas_in_sync{JOB}) == max(carillon_replicas_wanted{JOB})")
			d.wipe(d.n3)
			d.startNodes()
		},
	},
	{
		// With two replicas, no majority can say which is right.
		name:    "damage/snapshots-are-swapped",
		nodes:   2,
		args:    []string{"--snapshot-entries", "100", "--timeouts", "3"},
		strike:  swapSnapshots,
		fires:   "ReplicasDiffer",
		mayFire: withoutMajority,
	},
}

// rotLog changes a bit in the middle of the log of n3.
func rotLog(d *drill) {
	const marker = "the bit that rots"
	d.mustSchedule("marked", fmt.Sprintf(`"queue": "q", "delay": "1h", "labels": {"note": %q}`, marker))
	for i := range 50 {
		d.mustSchedule(fmt.Sprint("later", i), `"queue": "q", "delay": "1h"`)
	}
	d.n3.Stop()
	files, err := filepath.Glob(filepath.Join(d.n3.Dir, "log", "*"))
	d.check(err)
	for _, file := range files {
		data, err := os.ReadFile(file)
		d.check(err)
		if at := bytes.Index(data, []byte(marker)); at >= 0 {
			data[at] ^= 1
			d.check(os.WriteFile(file, data, 0o600))
			d.check(d.n3.Start())
			return
		}
	}
	d.Fatalf("the timer is in none of %q", files)
}

// swapSnapshots gives shard 0 of n2 the snapshots of shard 1. All files are whole, and the timers are wrong.
func swapSnapshots(d *drill) {
	snapshots := func(shard string) string { return filepath.Join(d.n2.Dir, "shards", shard, "snapshots") }
	for i := range 300 {
		d.mustSchedule(fmt.Sprint("t", i), `"queue": "q", "delay": "1h"`)
	}
	d.poller().Eventually(d, func() error {
		for _, shard := range []string{"0", "1"} {
			entries, err := os.ReadDir(snapshots(shard))
			if err != nil || len(entries) == 0 || strings.HasSuffix(entries[0].Name(), ".tmp") {
				return fmt.Errorf("shard %s has no snapshot: %v", shard, err)
			}
		}
		return nil
	})
	d.n2.Stop()
	d.check(errors.Join(os.RemoveAll(snapshots("0")), os.CopyFS(snapshots("0"), os.DirFS(snapshots("1")))))
	d.check(d.n2.Start())
}
