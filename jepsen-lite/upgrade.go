package main

import (
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/client"
)

// previousLevel is the feature level of Options.Previous.
const previousLevel = 4

var holdFlag = fmt.Sprint("--hold-feature-level=", previousLevel)

// upgrade: a cluster of the previous release is upgraded with its feature level held, and rolled back. The previous
// release must read all that the new one has stored meanwhile, and restore its backup. After the last round, the cluster
// is upgraded again and finalized.
func upgrade(o *operator) {
	o.rollTo(o.Binary, holdFlag)
	o.until("the level is held", func(s client.ClusterStatus) bool { return s.LevelHeld && len(s.LevelHeldBackBy) == 0 })
	o.mixDuring(func() {
		o.storeMuch()
		o.pause(3 * time.Second)
		o.disturb()
	})
	file := filepath.Join(o.Out, "held.backup")
	o.carillon("backup", file, "--tokens")
	o.expectLevel(previousLevel)

	o.rollTo(o.Previous)
	o.expectLevel(previousLevel)
	o.has(o.heldPrefix(), heldTimers)
	newer := o.Binary
	o.Binary = o.Previous // for the other cluster, and for the command line
	o.elsewhere(func(o *operator) {
		o.carillon("restore", file)
		o.has(o.heldPrefix(), heldTimers)
	})
	o.Binary = newer

	if o.round == o.Rounds-1 {
		o.rollTo(o.Binary, holdFlag)
		o.expectLevel(previousLevel)
		o.carillon("cluster", "finalize")
		o.until("the level has risen", func(s client.ClusterStatus) bool { return s.Level > previousLevel && !s.LevelHeld })
		o.rollTo(o.Binary, holdFlag) // the option is left over
		o.has(o.heldPrefix(), heldTimers)
	}
}

// rollTo restarts one node after the other with a binary and a hold, as docs/operations/upgrade.md says.
func (o *operator) rollTo(binary string, hold ...string) {
	path, _ := filepath.Abs(binary) // else it does not start
	for _, p := range o.cluster.Nodes {
		o.awaitInSync()
		o.do(func() error {
			o.nemesis.fault("restart %s as %s %v", p.Name, filepath.Base(binary), hold)
			p.Stop()
			p.Path = path
			p.Args = append(slices.DeleteFunc(p.Args, func(arg string) bool { return arg == holdFlag }), hold...)
			return o.nemesis.restart(o.ctx, p)
		})
	}
	o.awaitInSync()
}

func (o *operator) expectLevel(level int) {
	if s := o.awaitInSync(); o.err == nil && s.Level != level {
		o.err = fmt.Errorf("the feature level is %d, not %d", s.Level, level)
	}
}

// mixDuring has the mix go on during some steps of the first round. It is not run against the previous release, whose
// known faults it would find.
func (o *operator) mixDuring(steps func()) {
	if o.Mix && o.round == 0 && o.err == nil {
		end, err := o.startMix(o.ctx)
		if err != nil {
			o.err = err
			return
		}
		defer func() { o.mixed = end() }()
	}
	steps()
}

// heldTimers is how many timers storeMuch leaves under heldPrefix.
const heldTimers = 5

func (o *operator) heldPrefix() string { return fmt.Sprintf("held%d/", o.round) }

// storeMuch uses the features for which the new version stores more at its own level than the previous release knows.
func (o *operator) storeMuch() {
	id := func(i int) string { return fmt.Sprintf("%s%07d", o.heldPrefix(), i) }
	name := fmt.Sprint("held", o.round)
	for _, args := range [][]string{
		{"calendar", "set", name, "--days", "2030-12-24..2030-12-26"},
		{"queue", "set", "nobody", "--per-key-rate", "1/m"},
		{"apply", id(0), "--queue", "nobody", "--cron", "0 9 * * 1-5", "--except", name, "--window", "5m"},
		{"apply", id(1), "--queue", "nobody", "--every", "1h"},
		{"apply", id(1), "--queue", "nobody", "--every", "2h"},
		{"touch", id(2), "--queue", "nobody", "--in", "1h", "--max-wait", "2h"},
		{"pause", id(2), "--freeze"},
		{"schedule", id(3), "--queue", "nobody", "--in", "1h", "--key", "k", "--at-most-once"},
		{"schedule", id(4), "--queue", "nobody", "--every", "1h", "--overlap", "allow", "--max-late", "1m"},
		{"calendar", "set", name, "--days", "2030-12-24..2031-01-01"},
		{"reschedule", id(0), "--at", "2030-12-24T12:00:00Z"},
		{"reschedule", id(3), "--in", "2h"},
		{"token", "create", name, "--role", "read"},
	} {
		o.carillon(append(args, "--namespace", "aside")...)
	}
	o.carillon("namespace", "create", name)
	o.carillon("namespace", "delete", name)
}
