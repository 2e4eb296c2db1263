package main

import (
	"context"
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

// stepPatience is how long a node may take to come to a step, stepPoll how often the drill looks.
const stepPatience, stepPoll = time.Minute, 20 * time.Millisecond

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
			o.outrunLog()
		case 1:
			o.outrunLog()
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

// outrunLog writes until the log of one shard does not reach back to what it has now, so that a replica which has stayed there
// needs a snapshot. A log keeps 32 MiB anyway, and as much again for a replica that lags.
func (o *operator) outrunLog() {
	const largeCalls = 300
	const smallCalls = 200 // the log is cut at a snapshot, of which a drill takes one in 100 entries
	o.aside(o.cluster, func(cl *client.Client) error {
		payloadBytes := fillerBytes
		for call := range largeCalls + smallCalls {
			if call == largeCalls {
				payloadBytes = 0
			}
			if err := writeFiller(o.ctx, cl, payloadBytes); err != nil {
				return err
			}
		}
		return nil
	})
}

// fillerBytes is the payload of a timer that is to fill a log.
const fillerBytes = 64 << 10

// writeFiller replaces the same four timers of one shard, so that its log grows and its state does not.
func writeFiller(ctx context.Context, cl *client.Client, payloadBytes int) error {
	timers, payload := make([]client.Timer, 4), make([]byte, payloadBytes)
	for i := range timers {
		timers[i] = client.Timer{ID: fmt.Sprint("{filler}/", i), Queue: "nobody", IfExists: client.Replace, Payload: payload}
	}
	_, err := cl.ScheduleBatch(ctx, timers)
	return err
}
