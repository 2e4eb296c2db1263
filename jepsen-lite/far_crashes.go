package main

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// A step of a spill or a transfer takes less time than a signal from outside. So these drills run jepsen-lite/clocked, which
// kills itself while it logs the step.

var (
	// storeSteps are those of a spill, a load, a scrub and a checkpoint.
	storeSteps = []string{"spill-planned", "spill-written", "spill-done", "load-read", "load-done", "scrub-done", "attached"}
	// transferSteps are those of a snapshot with files: after the first file, after the last, and before the restore.
	transferSteps = []string{"send-file", "send-done", "receive-file", "receive-done", "receive-stored"}
)

const (
	// stepPatience is how long a node may take to come to a step, stepPoll how often the drill looks.
	stepPatience, stepPoll = time.Minute, 20 * time.Millisecond
	// keptEntries is more than the entries that a log keeps behind a snapshot, and those between two snapshots of a drill.
	keptEntries = 2048 + 300
)

// stepLine is in the line with which a node logs a step.
func stepLine(step string) string { return " step=" + step }

// crashInStore kills a node at each step of its store. The leader and a follower take turns.
func crashInStore(o *operator) {
	for i, step := range storeSteps {
		p, role := o.leaderOrFollower((o.round+i)%2 == 0)
		o.crashAt(step, role, []*local.Node{p}, func() {})
		o.restartAll()
	}
}

// crashInTransfer kills the sender or the receiver at each step of a transfer. The receiver needs the snapshot because it
// lags, in the next round because it has lost its disk, and in the third because its own snapshots are damaged.
func crashInTransfer(o *operator) {
	for _, step := range transferSteps {
		if o.err != nil {
			return
		}
		receiver, _ := o.leaderOrFollower(false)
		o.kill(receiver)
		switch o.round % 3 {
		case 0:
			o.outrunLog(o.appliedIndex())
		case 1:
			o.outrunLog(0)
			o.do(func() error { return os.RemoveAll(receiver.Dir) })
		case 2:
			o.do(func() error { return removeCheckpoints(receiver) })
		}
		victims, role := []*local.Node{receiver}, "receiver"
		if strings.HasPrefix(step, "send-") {
			victims = slices.DeleteFunc(slices.Clone(o.cluster.Nodes), func(p *local.Node) bool { return p == receiver })
			role = "sender"
		}
		o.crashAt(step, role, victims, func() { o.do(receiver.Start) })
		o.restartAll()
	}
}

// crashAt tells nodes to kill themselves at a step, does what leads to the step, and waits until one of them has died there.
func (o *operator) crashAt(step, role string, nodes []*local.Node, cause func()) {
	lastWords := regexp.MustCompile("^clocked: killed at" + stepLine(step))
	before := map[*local.Node]int{}
	for _, p := range nodes {
		before[p] = len(p.Logged(lastWords))
		o.do(func() error { return tell(p, "kill", stepLine(step)) })
	}
	cause()
	for waited := 0; o.err == nil; waited++ {
		i := slices.IndexFunc(nodes, func(p *local.Node) bool { return !p.Up() })
		if i >= 0 && len(nodes[i].Logged(lastWords)) > before[nodes[i]] {
			o.nemesis.fault("kill -9 %s, the %s, at the step %s", nodes[i].Name, role, step)
			break
		}
		if i >= 0 {
			o.err = fmt.Errorf("%s has ended before the step %s; see %s", nodes[i].Name, step, nodes[i].Log)
		}
		if waited == int(stepPatience/stepPoll) {
			o.err = fmt.Errorf("no %s has come to the step %s within %v", role, step, stepPatience)
		}
		o.pause(stepPoll)
	}
	for _, p := range nodes {
		o.err = errors.Join(o.err, tell(p, "kill", ""))
	}
}

func (o *operator) appliedIndex() (index int64) {
	o.shard("the shard has a leader", func(s client.Shard) bool {
		index = s.AppliedIndex
		return true
	})
	return index
}

// outrunLog writes until the log of the first shard does not reach back to an entry, so that a replica which is there needs a
// snapshot.
func (o *operator) outrunLog(index int64) {
	o.aside(o.cluster, func(cl *client.Client) error {
		for o.appliedIndex() < index+keptEntries && o.err == nil {
			for i := range 64 {
				timer := client.Timer{ID: fmt.Sprint("filler/", i), Queue: "nobody", IfExists: client.Replace}
				if _, err := cl.Schedule(o.ctx, timer); err != nil {
					return err
				}
			}
		}
		return o.err
	})
}
