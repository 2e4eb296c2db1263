package alerts

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// spillAll are the options with which every timer that is due in more than two seconds moves to disk.
var spillAll = []string{"--far-timer-memory", "0", "--far-horizon", "2s", "--timeouts", "3"}

var farTimers = []scenario{
	{ // From feature level 5 on, the backlog stays on disk.
		name:    "far-timers/those-that-are-loaded-fill-the-memory",
		nodes:   1,
		args:    slices.Concat(spillAll, []string{"--memory-limit", "128MiB", "--hold-feature-level", "4"}),
		strike:  scheduleMoreThanFits,
		fires:   "FarTimersStalled FarTimersLate MemoryFull",
		mayFire: "MemoryFills OverdueGrows Overloaded",
	},
	{
		name:  "far-timers/the-store-cannot-be-created",
		nodes: 1,
		args:  spillAll,
		strike: func(d *drill) {
			for shard := range shards {
				d.check(os.WriteFile(storesOf(d.n1.Dir, shard), nil, 0o600))
			}
			d.mustSchedule("far", `"queue": "q", "delay": "1h"`)
		},
		fires: "SpillsFailing",
		mend: func(d *drill) {
			for shard := range shards {
				d.check(os.Remove(storesOf(d.n1.Dir, shard)))
			}
			d.awaitSeries("carillon_cold_timers{JOB} == 1")
		},
	},
	{
		name:    "far-timers/a-bit-of-the-store-rots",
		args:    slices.Concat(spillAll, []string{"--scrub-every", "2s"}),
		strike:  rotStore,
		fires:   "FarTimersDamaged",
		mayFire: "NodeNotReady ReplicasNotInSync",
		mend: func(d *drill) {
			d.awaitSeries("min(carillon_replicas_in_sync{JOB}) == max(carillon_replicas_wanted{JOB})")
			d.restart(d.n3)
		},
	},
}

func storesOf(dataDir string, shard int) string {
	return filepath.Join(dataDir, "shards", fmt.Sprint(shard), "cold")
}

// scheduleMoreThanFits schedules 180 MiB of timers for a queue without a worker. A refusal is tried again: the node
// takes timers as fast as it moves them to disk.
func scheduleMoreThanFits(d *drill) {
	fields := strings.Replace(largeTimer, `"1h"`, `"45s"`, 1)
	for i := range 3000 {
		d.poller().Eventually(d, func() error {
			if status, answer := d.schedule(fmt.Sprint(i), fields); status != http.StatusOK {
				return fmt.Errorf("schedule %d: %d %s", i, status, answer)
			}
			return nil
		})
	}
}

// rotStore changes a bit of a timer that n3 has on disk, in each file that has it.
func rotStore(d *drill) {
	const marker = "the bit that rots"
	d.mustSchedule("marked", fmt.Sprintf(`"queue": "q", "delay": "1h", "labels": {"note": %q}`, marker))
	d.awaitSeries("min(carillon_cold_timers{JOB}) == 1")
	tables, err := filepath.Glob(filepath.Join(d.n3.Dir, "shards", "*", "cold", "*", "*.sst"))
	d.check(err)
	changed := 0
	for _, table := range tables {
		data, err := os.ReadFile(table)
		if errors.Is(err, fs.ErrNotExist) {
			continue // compacted meanwhile
		}
		d.check(err)
		if at := bytes.Index(data, []byte(marker)); at >= 0 {
			file, err := os.OpenFile(table, os.O_WRONLY, 0)
			d.check(err)
			_, err = file.WriteAt([]byte{data[at] ^ 1}, int64(at))
			d.check(errors.Join(err, file.Close()))
			changed++
		}
	}
	if changed == 0 {
		d.Fatalf("the timer is in none of %q", tables)
	}
}
