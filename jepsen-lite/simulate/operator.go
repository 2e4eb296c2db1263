package simulate

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/bubble"
)

// command is a procedure of the manual. It goes on through the faults, and must end once the run has healed.
type command struct {
	name string
	do   func(*operator) error
	// alone is true if it suits a cluster of one node.
	alone bool
	// steps are parts of the log lines in the middle of it, at which a node may crash.
	steps []string
}

var moveSteps = []string{"is added", "gets its vote", "is removed", "replica moved away"}

var commands = []command{
	{name: "split", do: split, alone: true, steps: []string{"shard split", "leadership acquired"}},
	{name: "join", do: join},
	{name: "drain", do: drain, steps: moveSteps},
	{name: "remove", do: remove, steps: moveSteps},
	{name: "replace", do: replace, steps: moveSteps},
	{name: "restore", do: restore, alone: true},
	{name: "merge", do: merge, alone: true},
}

// operator gives the commands of a run, one after the other.
type operator struct {
	*run
	dice
	ctx context.Context
}

// insist repeats a call until the cluster accepts it.
func (o *operator) insist(what string, call func(ctx context.Context) error) error {
	o.say("operator: %s", what)
	for {
		attempt, cancel := context.WithTimeout(o.ctx, 10*time.Second)
		err := call(attempt)
		cancel()
		if err == nil {
			return nil
		}
		o.say("operator: failed to %s: %v", what, err)
		if !sleep(o.ctx, time.Second) {
			return fmt.Errorf("%s: %w", what, err)
		}
	}
}

func split(o *operator) error {
	want := 2 * o.shards
	o.splitting.Store(true)
	defer o.splitting.Store(false)
	err := o.insist(fmt.Sprintf("split into %d shards", want), func(ctx context.Context) error {
		_, err := o.admin.Split(ctx, want)
		return err
	})
	if err != nil {
		return err
	}
	return poller.Retry(o.ctx, func() error {
		status, err := o.admin.Status(o.ctx)
		if err == nil && (status.Shards != want || status.CopiesWhole != status.Copies) {
			return fmt.Errorf("the shards are not doubled: %+v", status)
		}
		return err
	})
}

func join(o *operator) error {
	added := o.addMachine()
	o.say("operator: add %s", added.Name)
	return poller.Retry(o.ctx, func() error { return added.Ready(o.ctx) })
}

// drain moves replicas away from a node and back, so that some return to where they have just been deleted.
func drain(o *operator) error {
	drained := oneOf(o.dice, o.members()...)
	if err := join(o); err != nil {
		return err
	}
	err := o.insist("drain "+drained.Name, func(ctx context.Context) error {
		_, err := o.admin.Drain(ctx, drained.Name, client.LeaveOptions{})
		return err
	})
	if err != nil {
		return err
	}
	sleep(o.ctx, o.between(0, 4*time.Second))
	return o.insist("undo the drain of "+drained.Name, func(ctx context.Context) error {
		_, err := o.admin.Undrain(ctx, drained.Name)
		return err
	})
}

func remove(o *operator) error {
	removed := oneOf(o.dice, o.members()...)
	if err := join(o); err != nil {
		return err
	}
	removed.change(func(s *state) { s.leaving = true })
	err := o.insist("remove "+removed.Name, func(ctx context.Context) error {
		_, err := o.admin.Remove(ctx, removed.Name, client.LeaveOptions{})
		return err
	})
	if err != nil {
		return err
	}
	return o.awaitGone(removed)
}

// replace loses the unlucky node for good. It comes back all the same, with its old disk, and must end by itself.
func replace(o *operator) error {
	dead := o.unlucky
	if dead.current().leaving {
		return nil
	}
	dead.change(func(s *state) { s.leaving, s.gone = true, true })
	dead.cutPower(0)
	o.addMachine()
	err := o.insist("replace "+dead.Name, func(ctx context.Context) error {
		_, err := o.admin.Replace(ctx, dead.Name)
		return err
	})
	if err != nil {
		return err
	}
	sleep(o.ctx, o.between(0, 4*time.Second))
	dead.change(func(s *state) { s.gone = false })
	return o.awaitGone(dead)
}

// awaitGone waits until a removed node has ended. One that has lost its disk meanwhile may join again, as a new node.
func (o *operator) awaitGone(m *machine) error {
	return poller.Retry(o.ctx, func() error {
		if now := m.current(); now.gone || now.damaged && m.Ready(o.ctx) == nil {
			return nil
		}
		return fmt.Errorf("%s is no member, and has not ended", m.Name)
	})
}

// backUp returns a backup, and how many timers of the stock were accepted before it began.
func (o *operator) backUp() (backup []byte, accepted int, err error) {
	var file bytes.Buffer
	err = o.insist("take a backup", func(ctx context.Context) error {
		file.Reset()
		accepted = o.stock.Accepted()
		return o.admin.Backup(ctx, &file, nil)
	})
	return file.Bytes(), accepted, err
}

// restore puts a backup into a cluster of another shape, which must then have the stock without a gap.
func restore(o *operator) error {
	backup, accepted, err := o.backUp()
	if err != nil {
		return err
	}
	other := o.world.NewCluster(1, 3, func(n *bubble.Node) {
		o.configure(n, o.dice)
		n.Config.Webhooks.Allow = nil // its webhooks are not those of the run
	})
	defer other.Close()
	if err := other.Start(); err != nil {
		return err
	}
	if err := other.WaitReady(o.ctx); err != nil {
		return err
	}
	c, err := o.world.Dial(o.ctx, client.Config{Addrs: other.Addrs(), Namespace: stockNamespace})
	if err != nil {
		return err
	}
	defer c.Close()
	o.say("operator: restore the backup into %s", other.Nodes[0].Name)
	if _, err := c.Restore(o.ctx, bytes.NewReader(backup), client.RestoreOptions{}); err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	o.reach(backupRestored)
	return o.stock.CheckBackup(o.ctx, c, accepted)
}

// merge puts a backup back into its own cluster. That must change nothing, and above all bring back no cancelled timer.
func merge(o *operator) error {
	backup, _, err := o.backUp()
	if err != nil {
		return err
	}
	sleep(o.ctx, o.between(0, 3*time.Second))
	return o.insist("merge the backup", func(ctx context.Context) error {
		_, err := o.admin.Merge(ctx, bytes.NewReader(backup), client.MergeOptions{Namespace: stockNamespace})
		return err
	})
}
