package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/judge"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// This file has the faults that leave a node's process alone and hit its disk.

const (
	// outsideFor is how long such a fault lasts at least, outsideLate how late it may make a timer.
	outsideFor, outsideLate = 6 * time.Second, 3 * time.Second
	// diskSize is that of a node's own file system; leftBytes stay free of a full one, less than the third that a node wants.
	diskSize  = "900M"
	leftBytes = 200 << 20
)

// hungDisk lets no write of a node end.
var hungDisk = fault{"freeze the disk of", func(_ *Nemesis, ctx context.Context, p *local.Node) error {
	if err := command("fsfreeze", "--freeze", diskOf(p)); err != nil {
		return err
	}
	return errors.Join(local.Pause(ctx, outsideFor), command("fsfreeze", "--unfreeze", diskOf(p)))
}, nil}

// whileFull does something while a node's disk is nearly full.
func whileFull(ctx context.Context, p *local.Node, do func() error) error {
	var disk syscall.Statfs_t
	if err := syscall.Statfs(diskOf(p), &disk); err != nil {
		return err
	}
	filler := filepath.Join(diskOf(p), "filler")
	defer os.Remove(filler)
	if err := command("fallocate", "--length", fmt.Sprint(int64(disk.Bavail)*int64(disk.Bsize)-leftBytes), filler); err != nil {
		return err
	}
	if err := local.Pause(ctx, time.Second); err != nil {
		return err
	}
	return do()
}

// fullDisk fills a node's disk, and fails unless a new timer is refused for that.
var fullDisk = fault{"fill the disk of", func(n *Nemesis, ctx context.Context, p *local.Node) error {
	return whileFull(ctx, p, func() error {
		ctx, cancel := context.WithTimeout(ctx, outsideFor-time.Second)
		defer cancel()
		_, err := n.Client.Schedule(ctx, client.Timer{ID: "no-room", After: time.Hour, Queue: "nobody"})
		if !strings.Contains(fmt.Sprint(err), "the disk of node "+p.Name+" is nearly full") {
			return fmt.Errorf("a new timer for a full disk came to: %v", err)
		}
		return nil
	})
}, nil}

// ail is a drill: a leader dies while a disk is full, and another while that disk hangs.
func ail(o *operator) {
	p := o.cluster.Nodes[o.nemesis.Random.IntN(len(o.cluster.Nodes))]
	o.nemesis.fault("fill the disk of %s", p.Name)
	o.do(func() error { return whileFull(o.ctx, p, func() error { o.disturb(); return o.err }) })
	o.nemesis.fault("freeze the disk of %s", p.Name)
	thawed := make(chan error)
	go func() { thawed <- hungDisk.strike(o.nemesis, o.ctx, p) }()
	o.disturb()
	o.err = errors.Join(o.err, <-thawed)
}

func diskOf(p *local.Node) string { return filepath.Join(filepath.Dir(p.Log), p.Name) }

// mountDisks gives each node a file system of its own, if the scenario hits that. unmountDisks is to be called in any case.
func (r *run) mountDisks() error {
	if !r.isPowerDrill() && !slices.Contains([]string{"full", "hangs", "ailing", "backlogs"}, r.Scenario) {
		return nil
	}
	r.disks = map[string]*local.Disk{}
	for _, name := range []string{"n1", "n2", "n3"} {
		disk, err := local.NewDisk(filepath.Join(r.Out, name), diskSize)
		if err != nil {
			return fmt.Errorf("scenario %s needs root and loop devices: %w", r.Scenario, err)
		}
		r.disks[name] = disk
	}
	return nil
}

func (r *run) unmountDisks() {
	for _, disk := range r.disks {
		if err := disk.Close(); err != nil {
			r.log("%v", err)
		}
	}
}

func command(words ...string) error {
	_, err := local.Command(words...)
	return err
}

// judgeLateness fails a run of these faults in which timers that were accepted have waited for the end of one.
func (r *run) judgeLateness(report *judge.Report) {
	if r.Scenario != "full" && r.Scenario != "hangs" {
		return
	}
	for _, a := range report.Arrivals {
		if late := a.Late - time.Duration(max(0, a.Accepted-a.Due)); late > outsideLate {
			story := slices.DeleteFunc(r.history.Events(), func(e judge.Event) bool { return e.ID != a.ID })
			violation := judge.Violation{
				Promise: "on time beside a fault",
				ID:      a.ID,
				Text:    fmt.Sprintf("came %v late, %v is allowed", late, outsideLate),
				Story:   story,
			}
			report.Violations = append(report.Violations, violation)
		}
	}
}
