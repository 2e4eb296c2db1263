package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/judge"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// exhaustions are the scenarios in which a resource runs out. Each judges itself: an error is a broken promise.
var exhaustions = map[string]func(*run, context.Context) error{"memory": (*run).exhaustMemory, "backlogs": (*run).exhaustDisks}

// memoryPayloads are those of the rounds of the scenario memory, in bytes.
var memoryPayloads = []int{64 << 10, 2 << 10, 100}

const (
	// backlogPayload is that of the scenario backlogs, in bytes.
	backlogPayload = 16 << 10
	// emptyDiskBytes is the most that an empty cluster may keep on a disk that was full.
	emptyDiskBytes = 450 << 20
)

// exhaust runs one of the exhaustions.
func (r *run) exhaust(ctx context.Context) (green bool) {
	var report judge.Report
	if err := exhaustions[r.Scenario](r, ctx); err != nil {
		report.Violations = append(report.Violations, judge.Violation{Promise: "P12 refuse before dying", Text: err.Error()})
		r.log("%v", err)
	}
	r.writePage(report)
	return len(report.Violations) == 0
}

// step is a part of a round.
type step struct {
	name string
	do   func(context.Context) error
}

// steps does them in their order, each followed by a check that returns figures for the log.
func (r *run) steps(ctx context.Context, check func() (string, error), steps ...step) error {
	for _, s := range steps {
		err := s.do(ctx)
		figures, failed := check()
		r.log("%s: %s", s.name, figures)
		if err = errors.Join(err, failed); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return nil
}

// exhaustMemory fills the memory of the nodes with timers, and does all that must still work while the writers go on.
func (r *run) exhaustMemory(ctx context.Context) error {
	for round := range r.Rounds {
		payload := memoryPayloads[round%len(memoryPayloads)]
		r.log("round %d, payloads of %d bytes, %d MiB for each node", round+1, payload, r.MemoryMiB)
		f := newFlood(r.workload.Clients[0], fmt.Sprint("flood", round), payload, "the memory of node")
		stop := f.start(ctx)
		nodes := r.cluster.Nodes
		check := func() (string, error) { return r.checkMemory(f) }
		err := r.steps(ctx, check,
			step{"fill", func(ctx context.Context) error { return r.fillMemory(ctx, f) }},
			step{"cancel", func(ctx context.Context) error { return f.cancelSome(ctx, 100) }},
			step{"export", f.export},
			step{"backup", func(ctx context.Context) error { return f.client.Backup(ctx, io.Discard, nil) }},
			step{"restart", func(ctx context.Context) error {
				nodes[0].Kill()
				return errors.Join(nodes[0].Start(), nodes[0].WaitReady(ctx))
			}},
			step{"rebuild", func(ctx context.Context) error { return r.loseDisk(ctx, nodes[1]) }},
		)
		stop()
		if err == nil {
			err = r.steps(ctx, check, step{"fire", f.drain}, step{"accept again", f.awaitAccepted})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// fillMemory waits until the cluster is full, and fails if that is before half of the memory is in use.
func (r *run) fillMemory(ctx context.Context, f *flood) error {
	err := f.awaitFull(ctx, func() error {
		_, err := r.checkMemory(f)
		return err
	})
	for _, node := range r.cluster.Nodes {
		if now, _, _ := residentMiB(node); err == nil && now < r.MemoryMiB/2 {
			err = fmt.Errorf("%s is full at %d of %d MiB", node.Name, now, r.MemoryMiB)
		}
	}
	return err
}

// checkMemory is checkResident with the figures of a flood.
func (r *run) checkMemory(f *flood) (figures string, err error) {
	accepted, owed := f.counts()
	resident, err := checkResident(r.cluster.Nodes, func(*local.Node) int { return r.MemoryMiB })
	return fmt.Sprintf("%d accepted, %d pending, %d MiB of payload; %s", accepted, owed, owed*len(f.payload)>>20, resident), err
}

// checkResident fails if a node has ended, or has had so much memory that a container would have killed it.
func checkResident(nodes []*local.Node, limitMiB func(*local.Node) int) (figures string, err error) {
	figures = "MiB now/peak"
	for _, node := range nodes {
		now, peak, failed := residentMiB(node)
		figures += fmt.Sprintf(" %d/%d", now, peak)
		if failed == nil && peak > limitMiB(node) {
			failed = fmt.Errorf("%s has had %d MiB, its limit is %d", node.Name, peak, limitMiB(node))
		}
		err = errors.Join(err, failed)
	}
	return figures, err
}

// residentMiB is how much memory a node has, and the most that it has had since its start.
func residentMiB(node *local.Node) (now, peak int, err error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", node.PID()))
	if err != nil {
		return 0, 0, fmt.Errorf("%s has ended: %w", node.Name, err)
	}
	for line := range strings.Lines(string(status)) {
		_, _ = fmt.Sscanf(line, "VmRSS: %d kB", &now) // other lines do not match
		_, _ = fmt.Sscanf(line, "VmHWM: %d kB", &peak)
	}
	return now >> 10, peak >> 10, nil
}

// codeMiB is how much of a node's resident memory is pages of its binary. The kernel drops those before it kills a process.
func codeMiB(node *local.Node) (code int) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", node.PID())) // residentMiB reports a node that has ended
	for line := range strings.Lines(string(status)) {
		_, _ = fmt.Sscanf(line, "RssFile: %d kB", &code) // other lines do not match
	}
	return code >> 10
}

// exhaustDisks fills the disks with backlogs, and has them worked off. An empty cluster must accept timers again.
func (r *run) exhaustDisks(ctx context.Context) error {
	for round := range r.Rounds {
		f := newFlood(r.workload.Clients[0], fmt.Sprint("backlog", round), backlogPayload, "the disk of node")
		check := func() (string, error) {
			accepted, owed := f.counts()
			used, err := r.diskUse()
			return fmt.Sprintf("%d accepted, %d pending, at most %d MiB on a disk", accepted, owed, used>>20), err
		}
		stop := f.start(ctx)
		err := r.steps(ctx, check, step{"fill", func(ctx context.Context) error {
			return f.awaitFull(ctx, func() error {
				_, err := r.diskUse()
				return err
			})
		}})
		stop()
		if err == nil {
			err = r.steps(ctx, check, step{"fire", f.drain}, step{"shrink", r.awaitSmallDisks}, step{"accept again", f.awaitAccepted})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// diskUse is the most bytes that a node has on its disk. It fails if a node has ended.
func (r *run) diskUse() (most int64, err error) {
	for _, node := range r.cluster.Nodes {
		var disk syscall.Statfs_t
		err = errors.Join(err, syscall.Statfs(diskOf(node), &disk))
		most = max(most, int64(disk.Blocks-disk.Bfree)*int64(disk.Bsize))
		if !node.Up() {
			err = errors.Join(err, fmt.Errorf("%s has ended", node.Name))
		}
	}
	return most, err
}

// awaitSmallDisks waits until the disks have been given back, while nothing is written.
func (r *run) awaitSmallDisks(ctx context.Context) error {
	for began := time.Now(); ; {
		used, err := r.diskUse()
		if err != nil || used <= emptyDiskBytes {
			return err
		}
		if time.Since(began) > floodStall {
			return fmt.Errorf("an empty cluster still has %d MiB on a disk after %v", used>>20, floodStall)
		}
		if err := local.Pause(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
}

// loseDisk kills a node, starts it with an empty data directory, and waits until all replicas are in sync.
func (r *run) loseDisk(ctx context.Context, p *local.Node) error {
	o := &operator{run: r, ctx: ctx}
	o.kill(p)
	o.do(func() error { return os.RemoveAll(p.Dir) })
	o.do(func() error { return r.nemesis.restart(ctx, p) })
	o.until("all replicas are in sync", func(s client.ClusterStatus) bool { return s.Copies > 0 && s.CopiesWhole == s.Copies })
	return o.err
}
