package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// traps are drills of one round on one shard, whose faults wait for the worst moment: for a line in a node's log. A run
// in which that does not come fails.
var traps = map[string]drill{
	"lag-wipe-kill":    lagWipeKill,
	"old-disk":         oldDisk,
	"mid-move":         midMove,
	"there-and-back":   thereAndBack,
	"log-gap":          logGap,
	"preferred":        emptyPreferred,
	"split-unanswered": splitUnanswered,
	"split-frozen":     splitFrozen,
	"old-acks":         oldAcks,
	"old-binary":       oldBinary,
}

// gapEntries is after how many entries the scenario log-gap takes a snapshot: more than stay in the log behind one.
const gapEntries = 4000

// setTrap says what the nodes run.
func (r *run) setTrap() (binary string, flags []string) {
	switch r.Shards, r.Rounds = 1, 1; r.Scenario {
	case "old-binary":
		return r.Older, nil
	case "log-gap":
		return r.Binary, []string{"--append-entries", "4", "--snapshot-entries", fmt.Sprint(gapEntries), "--log-level", "debug"}
	}
	return r.Binary, nil
}

// when does something, and returns within a millisecond of a node's logging a line, with that node.
func (o *operator) when(line string, cause func()) *local.Node {
	pattern, read := regexp.MustCompile(line), map[*local.Node]int64{}
	news := func(p *local.Node) []byte {
		f, err := os.Open(p.Log)
		if err != nil {
			return nil // one that has not run has none
		}
		defer f.Close()
		text, _ := io.ReadAll(io.NewSectionReader(f, read[p], math.MaxInt64)) // the next look tries again
		read[p] += int64(bytes.LastIndexByte(text, '\n') + 1)
		return text
	}
	for _, p := range o.cluster.All() {
		news(p)
	}
	cause()
	return o.first(fmt.Sprintf("logged %q", line), func(p *local.Node) bool { return pattern.Match(news(p)) })
}

// first returns within a millisecond of a node's having done something, with that node. It fails after a minute.
func (o *operator) first(what string, has func(*local.Node) bool) *local.Node {
	for end := time.Now().Add(time.Minute); o.err == nil; o.pause(time.Millisecond / 2) {
		for _, p := range o.cluster.All() {
			if has(p) {
				return p
			}
		}
		if time.Now().After(end) {
			o.err = fmt.Errorf("no node has %s", what)
		}
	}
	return o.cluster.Nodes[0]
}

// shard waits until the first shard fires and is so, and returns its nodes, the leader first.
func (o *operator) shard(what string, so func(client.Shard) bool) (nodes []*local.Node) {
	nodes = o.cluster.Nodes
	o.until(what, func(client.ClusterStatus) bool {
		all, _ := o.nemesis.Client.Shards(o.ctx)
		if len(all) == 0 || !all[0].Firing || !so(all[0]) {
			return false
		}
		nodes = []*local.Node{o.nemesis.node(all[0].Leader)}
		for _, name := range all[0].Replicas {
			if name != all[0].Leader {
				nodes = append(nodes, o.nemesis.node(name))
			}
		}
		return true
	})
	return nodes
}

// preferred is shard when the node leads that is meant to.
func (o *operator) preferred() []*local.Node {
	return o.shard("the preferred replica leads", func(s client.Shard) bool { return s.Leader == s.Replicas[0] })
}

func (o *operator) signal(p *local.Node, sig syscall.Signal) {
	p.Signal(sig)
	o.nemesis.fault("%s: %v", p.Name, sig)
}

// empty takes a node's disk away, and returns where it lies.
func (o *operator) empty(p *local.Node) string {
	o.kill(p)
	o.do(func() error { return os.Rename(p.Dir, p.Dir+".old") })
	return p.Dir + ".old"
}

// heal starts all nodes after a while, and waits until nothing is amiss.
func (o *operator) heal() {
	o.pause(3 * time.Second)
	o.do(o.cluster.Start)
	o.do(func() error { return o.cluster.WaitReady(o.ctx) })
	o.awaitInSync()
	o.until("no replica has a problem", func(s client.ClusterStatus) bool { return len(s.Troubles) == 0 })
}

const admitted = "a node has lost its disk"

// lagWipeKill: one replica lags, the second is emptied, and the only one that has all dies as the second registers.
func lagWipeKill(o *operator) {
	n := o.preferred()
	o.kill(n[1])
	o.takeBallast()
	o.empty(n[2])
	o.pause(8 * time.Second) // gossip has given the old disk up, so the new one registers at once
	o.when(admitted, func() { o.do(o.cluster.Start) })
	o.kill(n[0])
	o.heal()
	o.has("ballast/", ballast)
}

// oldDisk: a node's old disk comes back, in another process, while the new one catches up.
func oldDisk(o *operator) {
	o.takeBallast()
	p := o.preferred()[2]
	dir := o.empty(p)
	ghost, err := o.cluster.Add()
	if o.do(func() error { return err }); o.err != nil {
		return
	}
	o.cluster.Forget(ghost)
	ghost.Args = append(ghost.Args, "--id", p.Name, "--dir", dir)
	o.when(admitted, func() { o.do(p.Start) })
	o.do(ghost.Start)
	o.ends(ghost)
	o.heal()
	o.has("ballast/", ballast)
}

// midMove: both leaders die when the new replica votes and the old one still does; one that may lead next has slept
// through the change of the map.
func midMove(o *operator) {
	o.add()
	o.add()
	o.awaitInSync()
	n := o.preferred()
	o.signal(n[1], syscall.SIGSTOP)
	steers := o.when(`group=shards/0 step=".* gets its vote`, func() { o.carillon("cluster", "drain", n[2].Name, "--no-wait") })
	o.kill(n[0])
	o.kill(steers)
	o.signal(n[1], syscall.SIGCONT)
	o.heal()
}

// thereAndBack: a replica moves away and comes back anew while its leader stands still, who then goes on sending to the one that was.
func thereAndBack(o *operator) {
	o.add()
	o.add()
	o.awaitInSync()
	n := o.preferred()
	o.signal(n[0], syscall.SIGSTOP)
	o.when("replica (has )?moved away", func() { o.carillon("cluster", "drain", n[1].Name, "--no-wait") })
	o.when(`group=shards/0 step="`+n[1].Name+" is added", func() {
		o.carillon("cluster", "drain", n[1].Name, "--undo", "--no-wait")
		for _, p := range o.cluster.Nodes {
			if !slices.Contains(n, p) {
				o.carillon("cluster", "drain", p.Name, "--no-wait")
			}
		}
	})
	o.signal(n[0], syscall.SIGCONT)
	o.heal()
}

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

// emptyPreferred: the replica that has founded the group comes back empty, and the leader dies.
func emptyPreferred(o *operator) {
	p := o.preferred()[0]
	o.empty(p)
	leader := o.shard("another leads", func(s client.Shard) bool { return s.Leader != p.Name })[0]
	o.when(admitted, func() { o.do(p.Start) })
	o.kill(leader)
	o.heal()
}

// splitUnanswered: the leaders of the parent and of the directory die when the new shard has opened, and the directory does not know.
func splitUnanswered(o *operator) {
	o.takeBallast()
	directory := cmp.Or(o.nemesis.node(o.awaitInSync().DirectoryLeader), o.cluster.Nodes[0])
	o.kill(o.when(splitLogged, func() { o.carillon("cluster", "split", "--no-wait") }))
	o.kill(directory)
	o.heal()
	o.until("there are two shards", func(s client.ClusterStatus) bool { return s.Shards == 2 })
	o.has("ballast/", ballast)
}

// splitFrozen: the parent's leader freezes with deliveries out, and wakes when the new shard fires.
func splitFrozen(o *operator) {
	o.takeBallast()
	leader := o.preferred()[0]
	o.when(`"(leadership acquired|group: leads)" .* shard=1 `, func() { o.carillon("cluster", "split", "--no-wait") })
	o.when(splitLogged, func() { o.signal(leader, syscall.SIGSTOP) })
	o.pause(500 * time.Millisecond)
	o.signal(leader, syscall.SIGCONT)
	o.heal()
	o.has("ballast/", ballast)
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

// splitLogged is in the log line with which each version reports a split: the message has changed, this attribute has not.
const splitLogged = "half_stood_still"
