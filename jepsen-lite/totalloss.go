package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/judge"
)

// loss is a total loss: when the last backup was taken, and when all nodes were dead. Both are Unix nanoseconds.
type loss struct{ backup, dead int64 }

func (r *run) backupDir() string { return filepath.Join(r.Out, "backups") }

func (r *run) backupFlags() []string {
	return []string{"--backup-to", r.backupDir(), "--backup-every", "5s", "--backup-keep", "2"}
}

// totalLoss: all disks are lost while the clients keep writing. The nodes form a new cluster, which the clients begin to
// fill, and the last scheduled backup is merged into it, as docs/operations/backup.md says.
func totalLoss(o *operator) {
	if o.round == 0 {
		o.takeBallast()
	}
	since := time.Now()
	lost := o.until("a backup is taken", func(s client.ClusterStatus) bool { return s.Backups.Last.After(since) }).ClusterID
	for _, p := range o.cluster.Nodes {
		o.kill(p)
		o.do(func() error { return os.RemoveAll(p.Dir) })
	}
	dead := time.Now()
	o.do(o.cluster.Start)
	o.until("a new cluster has taken timers, and a backup of its own", func(s client.ClusterStatus) bool {
		return s.Ready && s.ClusterID != lost && s.Pending > 0 && !s.Backups.Last.IsZero()
	})

	file, taken := o.lastBackupOf(lost)
	o.losses = append(o.losses, loss{backup: taken.UnixNano(), dead: dead.UnixNano()})
	o.during(2*time.Second, "restore", file, "--merge")
	o.awaitInSync()
	o.has("ballast/", ballast)
	o.cancelPaused()
}

func (o *operator) lastBackupOf(cluster string) (file string, taken time.Time) {
	o.do(func() error {
		out, err := o.command(o.cluster, "restore", "--list", o.backupDir(), "-o", "json").Output()
		var backups []struct {
			File      string
			Taken     time.Time
			ClusterID string `json:"cluster_id"`
		}
		if err := errors.Join(err, json.Unmarshal(out, &backups)); err != nil {
			return err
		}
		for _, b := range backups {
			if b.ClusterID == cluster {
				file, taken = b.File, b.Taken
				return nil
			}
		}
		return fmt.Errorf("no backup of cluster %s is left: %s", cluster, out)
	})
	return file, taken
}

// cancelPaused ends the at-most-once timers that the merge has paused, because they may have fired.
func (o *operator) cancelPaused() {
	o.do(func() error {
		cl := o.nemesis.Client
		for t, err := range cl.List(o.ctx, client.ListQuery{Prefix: string(judge.Once)}) {
			if err == nil && t.State == client.Paused {
				_, err = cl.Cancel(o.ctx, t.ID)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// excused reports whether a violation is the known price of a total loss.
//
// A timer that was scheduled after the loss has no excuse. One that was accepted after the backup and before the loss is
// gone. One that is in the backup goes back in time, so that a later change or cancel is undone and runs are repeated. But it
// must still fire, never early, under growing tokens, and at most once if it was to.
func (l loss) excused(v judge.Violation) bool {
	i := slices.IndexFunc(v.Story, func(e judge.Event) bool { return e.Kind == judge.Schedule })
	if i < 0 || v.Story[i].Start > l.dead {
		return false
	}
	schedule := v.Story[i]
	if schedule.Outcome == judge.OK && schedule.End > l.dead+int64(lateAnswer) {
		return !isMissing(v) // the new cluster has accepted a retry, but the old one may have fired the timer as well
	}
	if schedule.Outcome != judge.OK || schedule.End >= l.backup {
		return true
	}
	if l.undidRun(schedule.Sort, v) {
		return true
	}
	early := strings.HasPrefix(v.Promise, "P2") && schedule.Sort == judge.Plain
	return !isMissing(v) && !early && !strings.HasPrefix(v.Promise, "P6") && !strings.HasPrefix(v.Promise, "P10")
}

// undidRun reports whether a violation is about a run that was due after the backup, and that only the lost cluster has
// delivered. The restored timer does not come to that due time again if its runs follow its acks, or if it skips what
// it has missed.
func (l loss) undidRun(sort judge.Sort, v judge.Violation) bool {
	if sort != judge.Delayed && sort != judge.Counted {
		return false
	}
	undone := false
	for _, e := range v.Story {
		if e.Kind != judge.Deliver || !strings.HasPrefix(v.Text, judge.Clock(e.Due)+" was not delivered again") {
			continue
		}
		if e.Due*int64(time.Millisecond) < l.backup || e.HandedOut*int64(time.Millisecond) > l.dead {
			return false
		}
		undone = true
	}
	return undone
}

// lateAnswer is how long after its death an answer of the old cluster may be noted. No new cluster forms that fast.
const lateAnswer = 400 * time.Millisecond

func isMissing(v judge.Violation) bool {
	return strings.Contains(v.Text, "never") || strings.Contains(v.Text, "not delivered again")
}

// withoutExcused drops the violations that a total loss excuses.
func withoutExcused(violations []judge.Violation, losses []loss) []judge.Violation {
	return slices.DeleteFunc(violations, func(v judge.Violation) bool {
		return slices.ContainsFunc(losses, func(l loss) bool { return l.excused(v) })
	})
}
