package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/carillon-timers/carillon/client"
)

// traps are drills of one round on one shard, which force an order of events that chance would not reach.
var traps = map[string]drill{
	"log-gap":    logGap,
	"old-disk":   oldDisk,
	"old-acks":   oldAcks,
	"old-binary": oldBinary,
}

// oldDisk: a node's old disk comes back, in another process, while the new one catches up.
func oldDisk(o *operator) {
	o.takeBallast()
	p, _ := o.leaderOrFollower(false)
	dir := p.Dir + ".old"
	o.kill(p)
	o.do(func() error { return os.Rename(p.Dir, dir) })
	ghost, err := o.cluster.Add()
	if o.do(func() error { return err }); o.err != nil {
		return
	}
	o.cluster.Forget(ghost)
	ghost.Args = append(ghost.Args, "--id", p.Name, "--dir", dir)
	o.when("a node has lost its disk", func() { o.do(p.Start) })
	o.do(ghost.Start)
	o.ends(ghost)
	o.heal()
	o.has("ballast/", ballast)
}

// gapEntries is after how many entries the scenario log-gap takes a snapshot: more than stay in the log behind one.
const gapEntries = 4000

// logGap: a leader dies with entries that nobody else has, comes back by a snapshot and leads again; then a replica joins under it.
func logGap(o *operator) {
	n := o.preferred()
	o.kill(n[1])
	o.kill(n[2])
	o.pause(100 * time.Millisecond)
	o.kill(n[0])
	o.do(n[1].Start)
	o.do(n[2].Start)
	o.shard("the log is cut", func(s client.Shard) bool { return s.AppliedIndex > 2*gapEntries+500 })
	o.when(`Installed remote snapshot.* shard=0`, func() { o.do(n[0].Start) })
	o.preferred()
	o.add()
	o.carillon("cluster", "drain", n[2].Name)
	o.pause(10 * time.Second) // the replicas compare their states
	o.heal()
	o.do(func() error {
		if text, err := os.ReadFile(o.cluster.Nodes[3].Log); err != nil || bytes.Contains(text, []byte("differs")) {
			return errors.Join(errors.New("the replica that joined has had another state"), err)
		}
		return nil
	})
}

// oldBinary: a cluster is upgraded; then a node comes back with the old binary, and another dies.
func oldBinary(o *operator) {
	n := o.cluster.Nodes
	older := n[0].Path
	newer, _ := filepath.Abs(o.Binary) // else it does not start
	for _, p := range n {
		p.Stop()
		p.Path = newer
		o.do(func() error { return o.nemesis.restart(o.ctx, p) })
	}
	o.until("the level has risen", func(s client.ClusterStatus) bool { return s.Level > 0 && len(s.LevelHeldBackBy) == 0 })
	o.pause(time.Second)
	n[2].Stop()
	n[2].Path = older
	o.do(n[2].Start)
	o.kill(n[0])
	o.pause(3 * time.Second)
	o.do(n[0].Start)
	o.shard("the others go on", func(s client.Shard) bool { return s.Leader != n[2].Name })
	n[2].Stop()
	n[2].Path = newer
	o.heal()
}

// oldAcks: a backup is restored twice while its cluster lives. The acks of that one settle nothing there: neither what
// is dispatched anew, nor later timers that have the same IDs.
func oldAcks(o *operator) {
	file := filepath.Join(o.Out, "timers.backup")
	schedule := func(o *operator, prefix string, after time.Duration) {
		o.aside(o.cluster, func(cl *client.Client) (err error) {
			for i := 0; i < 50 && err == nil; i++ {
				_, err = cl.Schedule(o.ctx, client.Timer{ID: fmt.Sprintf("%s%07d", prefix, i), After: after, Queue: "acks"})
			}
			return err
		})
	}
	schedule(o, "before/", 0)
	o.carillon("backup", file)
	schedule(o, "after/", 0)
	tokens := o.receive(100)
	for _, o.round = range []int{1, 3} { // clusters of two shapes
		o.elsewhere(func(o *operator) {
			o.carillon("restore", file)
			schedule(o, "after/", time.Hour)
			o.receive(50)
			o.post("ack", map[string]any{"tokens": tokens}, &struct{}{})
			o.has("before/", 50)
			o.has("after/", 50)
		})
	}
}

// receive takes so many deliveries, and returns their tokens.
func (o *operator) receive(count int) (tokens []string) {
	for len(tokens) < count && o.err == nil {
		var answer struct{ Deliveries []struct{ Token string } }
		o.post("receive", map[string]any{"namespace": "aside", "queue": "acks", "max": count, "wait": "5s"}, &answer)
		for _, d := range answer.Deliveries {
			tokens = append(tokens, d.Token)
		}
	}
	return tokens
}

// post makes a call about deliveries over HTTP.
func (o *operator) post(call string, request, answer any) {
	o.do(func() error {
		body, _ := json.Marshal(request) // of texts and numbers
		resp, err := http.Post("http://"+o.cluster.Nodes[0].HTTP+"/v1/deliveries/"+call, "application/json", bytes.NewReader(body))
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if body, err = io.ReadAll(resp.Body); err != nil || resp.StatusCode != http.StatusOK {
			return errors.Join(fmt.Errorf("%s: %s", call, body), err)
		}
		return cmp.Or(o.ctx.Err(), json.Unmarshal(body, answer))
	})
}
