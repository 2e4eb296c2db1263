package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/judge"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// ballast is how many timers lie beside the workload's in the drills that copy timers, so that this takes a while.
const ballast = 100_000

// aside is a client of a cluster for the namespace that the workload does not use.
func (o *operator) aside(c *local.Cluster, use func(*client.Client) error) {
	o.do(func() error {
		cl, err := client.Dial(o.ctx, client.Config{Addrs: c.Addrs(), Namespace: "aside"})
		if err != nil {
			return err
		}
		defer cl.Close()
		return use(cl)
	})
}

func (o *operator) takeBallast() {
	var lines bytes.Buffer
	for i := range ballast {
		fmt.Fprintf(&lines, `{"id": "ballast/%07d", "due": "2100-01-01T00:00:00Z", "queue": "nobody"}`+"\n", i)
	}
	file := filepath.Join(o.Out, "ballast.jsonl")
	o.do(func() error { return os.WriteFile(file, lines.Bytes(), 0o600) })
	o.carillon("import", file, "--namespace", "aside")
}

// has fails unless the timers with a prefix are numbered without a gap, each once, and are at least so many.
func (o *operator) has(prefix string, least int64) {
	o.aside(o.cluster, func(cl *client.Client) error {
		n := int64(0)
		for t, err := range cl.List(o.ctx, client.ListQuery{Prefix: prefix, Limit: 1000}) {
			if err != nil || t.ID != fmt.Sprintf("%s%07d", prefix, n) {
				return errors.Join(fmt.Errorf("timer %d of %s is %q", n, prefix, t.ID), err)
			}
			n++
		}
		if n < least {
			return fmt.Errorf("%d timers of %s, %d were acknowledged", n, prefix, least)
		}
		return nil
	})
}

// during runs a command, and strikes up to so long after its start.
func (o *operator) during(upTo time.Duration, args ...string) {
	o.do(func() error {
		cmd, ended := o.command(o.cluster, args...), make(chan error, 1)
		go func() { // received below
			out, err := cmd.CombinedOutput()
			o.log("%s", bytes.Join(bytes.Fields(out), []byte(" ")))
			ended <- said(out, err)
		}()
		o.pause(upTo/2 + o.nemesis.upTo(upTo/2))
		o.strike()
		return errors.Join(<-ended, o.err)
	})
}

// backUp: a backup is taken while one timer is scheduled after the other, so it may have no gap in them. It is restored
// twice into another cluster, while the first lives.
func backUp(o *operator) {
	if o.round == 0 {
		o.takeBallast()
	}
	file, chain := filepath.Join(o.Out, "timers.backup"), fmt.Sprintf("chain%d/", o.round)
	var before int64
	o.aside(o.cluster, func(cl *client.Client) (err error) {
		var acked atomic.Int64
		var over atomic.Bool
		var writing sync.WaitGroup
		writing.Go(func() {
			for ; err == nil && !over.Load(); acked.Add(1) {
				_, err = cl.Schedule(o.ctx, client.Timer{ID: fmt.Sprintf("%s%07d", chain, acked.Load()), After: time.Hour, Queue: "nobody"})
			}
		})
		o.pause(time.Second)
		before = acked.Load()
		o.during(200*time.Millisecond, "backup", file)
		over.Store(true)
		writing.Wait()
		return errors.Join(err, o.err)
	})
	o.carillon("restore", file, "--check")
	o.elsewhere(func(o *operator) {
		o.during(time.Second, "restore", file, "--hold")
		o.carillon("restore", "--abort")
		o.until("nothing is left", func(s client.ClusterStatus) bool { return s.Ready && s.Pending == 0 && s.CopiesWhole == s.Copies })
		o.carillon("restore", file, "--hold")
		o.during(200*time.Millisecond, "restore", "--release")
		o.has(chain, before)
		o.has("ballast/", ballast)
	})
}

// elsewhere does a drill on a new cluster of another shape.
func (o *operator) elsewhere(d drill) {
	dir, other := filepath.Join(o.Out, fmt.Sprint("other", o.round)), &run{Options: o.Options, started: o.started}
	o.do(func() (err error) {
		other.cluster, err = local.NewCluster(o.Binary, dir, min(1+2*(o.round%3), 4), 5+o.round)
		return errors.Join(err, os.MkdirAll(dir, 0o755))
	})
	if o.err != nil {
		return
	}
	defer other.cluster.Stop()
	if o.Scenario != "deleted" { // that drill rescues what is in memory; timers on disk go with their directories
		other.cluster.SetFarTimers(o.farTimers()...)
	}
	o.do(other.cluster.Start)
	o.do(func() error { return other.cluster.WaitReady(o.ctx) })
	o.aside(other.cluster, func(cl *client.Client) error {
		other.nemesis = &Nemesis{Cluster: other.cluster, Client: cl, History: &judge.History{}, Random: o.nemesis.Random, Log: o.log}
		there := &operator{run: other, ctx: o.ctx, round: o.round}
		d(there)
		return there.err
	})
}
