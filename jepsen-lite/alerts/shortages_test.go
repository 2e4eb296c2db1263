package alerts

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// largeTimer has the fields of a timer with a payload of 60 KiB.
var largeTimer = fmt.Sprintf(`"queue": "q", "delay": "1h", "payload": %q`,
	base64.StdEncoding.EncodeToString(slices.Repeat([]byte{0xfe, 0x01, 0x80}, 20<<10)))

var shortages = []scenario{
	{
		name:  "shortage/memory-is-full",
		nodes: 1,
		args:  []string{"--memory-limit", "64MiB", "--far-timer-memory", "off", "--timeouts", "3"},
		strike: func(d *drill) {
			d.repeat(time.Second, func(round int) { d.scheduleUntilRefused(round, largeTimer) })
		},
		fires: "MemoryFull MemoryFills",
	},
	{
		name:   "shortage/a-disk-is-below-min-free",
		nodes:  1,
		strike: func(d *drill) { d.restart(d.n1, "--min-free", fmt.Sprint(1<<30)) },
		fires:  "DiskFull",
		mend: func(d *drill) {
			setOption(d.n1, "--min-free", "1")
			d.restart(d.n1)
		},
	},
	{
		name:    "shortage/a-disk-fills-up",
		nodes:   1,
		prepare: mountOwnDisk,
		strike: func(d *drill) {
			d.repeat(time.Second, func(round int) {
				// The disk may be full by now, which is the point.
				_ = os.WriteFile(filepath.Join(ownDisk(d), fmt.Sprint("filler", round)), make([]byte, 6<<20), 0o600)
			})
		},
		fires: "DiskFills DiskFull",
	},
	{
		name:    "shortage/a-disk-stalls",
		nodes:   1,
		args:    []string{},
		prepare: mountOwnDisk,
		strike: func(d *drill) {
			d.repeat(50*time.Millisecond, func(round int) { d.schedule(fmt.Sprint(round), `"queue": "q", "delay": "1h"`) })
			d.repeat(500*time.Millisecond, func(int) {
				err := exec.Command("fsfreeze", "--freeze", ownDisk(d)).Run()
				d.pause(500 * time.Millisecond)
				if err := errors.Join(err, exec.Command("fsfreeze", "--unfreeze", ownDisk(d)).Run()); err != nil {
					d.Error(err)
				}
			})
		},
		fires:   "DiskSlow",
		mayFire: "NoLeader",
	},
	{
		name:  "shortage/clients-use-up-the-open-files",
		nodes: 1,
		prepare: func(d *drill) {
			d.n1.Path, d.n1.Args = "prlimit", slices.Concat([]string{"--nofile=256", d.n1.Path}, d.n1.Args)
		},
		strike: func(d *drill) {
			for range 200 {
				conn, err := net.Dial("tcp", d.n1.Client)
				d.check(err)
				d.Cleanup(func() { _ = conn.Close() })
			}
		},
		fires: "OpenFilesExhausted",
	},
	{
		name:   "shortage/a-shard-is-full",
		nodes:  1,
		args:   []string{"--max-pending", "5", "--timeouts", "3"},
		strike: func(d *drill) { d.scheduleUntilRefused(0, `"queue": "q", "delay": "1h"`) },
		fires:  "ShardFull",
		mend: func(d *drill) {
			setOption(d.n1, "--max-pending", "1000")
			d.restart(d.n1)
		},
	},
	{
		name:  "shortage/a-quota-is-reached",
		nodes: 1,
		strike: func(d *drill) {
			d.carillon("namespace create shop --max-timers 3")
			d.scheduleUntilRefused(0, `"namespace": "shop", "queue": "q", "delay": "1h"`)
		},
		fires: "QuotaReached",
		mend:  func(*drill) {},
	},
	{
		name:    "shortage/callers-overload-a-small-node",
		nodes:   1,
		args:    []string{"--memory-limit", "128MiB", "--timeouts", "3"},
		strike:  sendBursts,
		fires:   "Overloaded",
		mayFire: "MemoryFull MemoryFills",
	},
}

// scheduleUntilRefused schedules timers with new IDs until the node refuses one.
func (d *drill) scheduleUntilRefused(round int, fields string) {
	for i := 0; ; i++ {
		status, answer := d.schedule(fmt.Sprint(round, "/", i), fields)
		if status != http.StatusOK {
			if !strings.Contains(answer, "LIMIT_REACHED") && d.background.Err() == nil {
				d.Errorf("schedule: %d %s", status, answer)
			}
			return
		}
	}
}

// sendBursts sends more large batches at once than the node lets wait. They repeat the same IDs, so nothing piles up.
func sendBursts(d *drill) {
	var items []string
	for i := range 8 {
		items = append(items, fmt.Sprintf(`{"timer": {"id": "t%d", %s}}`, i, largeTimer))
	}
	batch := `{"items": [` + strings.Join(items, ",") + `]}`
	d.repeat(time.Second, func(int) {
		var burst sync.WaitGroup
		for range 24 {
			burst.Go(func() { post(d.background, d.n1, "timers/scheduleBatch", batch) })
		}
		burst.Wait()
	})
}

func ownDisk(d *drill) string { return filepath.Join(d.dir, "disk") }

// mountOwnDisk puts the data directory of n1 on a small file system of its own.
func mountOwnDisk(d *drill) {
	if os.Getuid() != 0 {
		d.Skip("only root can mount a file system")
	}
	disk := ownDisk(d)
	d.check(os.Mkdir(disk, 0o700))
	d.system("mkfs.ext4", "-q", disk+".img", "400M")
	d.system("mount", "-o", "loop", disk+".img", disk)
	d.Cleanup(func() {
		d.stopBackground()
		d.Kill()
		d.system("umount", disk)
	})
	setOption(d.n1, "--dir", filepath.Join(disk, "n1"))
}
