package measure

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

const (
	carillonName  = "carillon"
	carillonQueue = "measure"
	// carillonPorts is four for each of three nodes, and one for the receiver of webhooks.
	carillonPorts = 3*4 + 1
	// spreadLimit bounds how long the leaderships may take to be spread.
	spreadLimit = 20 * time.Second
)

// carillon is three server processes, at the defaults but for the shards.
type carillon struct {
	binary  string
	locked  bool // by TLS and tokens
	shards  int
	config  Config
	cluster *local.Cluster
	client  *client.Client

	receiverPort int
}

func (c *carillon) Title() string { return "Carillon" }

func (c *carillon) Start(ctx context.Context, dir string) (err error) {
	ports, err := c.config.Ports(carillonPorts)
	if err != nil {
		return err
	}
	ports, c.receiverPort = ports[:carillonPorts-1], ports[carillonPorts-1]
	c.cluster, err = local.NewClusterOn(c.binary, dir, ports, c.shards, append([]string{"--log-level", "warn"}, c.config.flags...)...)
	if err != nil {
		return err
	}
	for _, n := range c.cluster.Nodes {
		n.FlushDelay = c.config.FlushDelay
	}
	config := client.Config{Addrs: c.cluster.Addrs()}
	if c.locked {
		if config.TLS, config.Token, err = c.cluster.Lock(dir); err != nil {
			return err
		}
	}
	if err := c.cluster.Start(); err != nil {
		return err
	}
	if err := c.cluster.WaitReady(ctx); err != nil {
		return err
	}
	if c.client, err = client.Dial(ctx, config); err != nil || !c.locked {
		return err
	}
	defer c.client.Close() // the admin's
	token, err := c.client.CreateToken(ctx, client.Token{Name: "load", Roles: []string{"schedule", "work"}, Namespaces: []string{"default"}})
	if config.Token = token.Secret; err == nil {
		c.client, err = client.Dial(ctx, config)
	}
	return err
}

func (c *carillon) Servers() (all []*local.Process) {
	for _, n := range c.cluster.Nodes {
		all = append(all, &n.Process)
	}
	return all
}

func (c *carillon) Schedule(ctx context.Context, timers []Timer) error {
	list := make([]client.Timer, len(timers))
	for i, t := range timers {
		list[i] = client.Timer{
			ID:          t.ID,
			Due:         t.Due,
			Queue:       carillonQueue,
			Payload:     t.Payload,
			ContentType: t.ContentType,
			Labels:      t.Labels,
			Headers:     t.Headers,
		}
	}
	if len(list) == 1 {
		_, err := c.client.Schedule(ctx, list[0])
		return err
	}
	_, err := c.client.ScheduleBatch(ctx, list)
	return err
}

func (c *carillon) Work(ctx context.Context, handle func(string)) error {
	return c.client.Work(ctx, carillonQueue, func(_ context.Context, d client.Delivery) error {
		handle(d.ID)
		return nil
	}, client.WorkOptions{Concurrency: 1000})
}

// Leader is the node that leads most shards, as soon as the leaderships are spread.
func (c *carillon) Leader(ctx context.Context) (*local.Process, error) {
	if err := c.cluster.WaitReady(ctx); err != nil {
		return nil, err
	}
	for end := time.Now().Add(spreadLimit); ; {
		shards, err := c.client.Shards(ctx)
		leads := map[string]int{}
		for _, shard := range shards {
			leads[shard.Leader]++
		}
		busiest, least := c.cluster.Nodes[0], len(shards)
		for _, n := range c.cluster.Nodes {
			if leads[n.Name] > leads[busiest.Name] {
				busiest = n
			}
			least = min(least, leads[n.Name])
		}
		late := time.Now().After(end)
		switch {
		case err == nil && (least >= c.shards/len(c.cluster.Nodes) || late && leads[busiest.Name] > 0):
			return &busiest.Process, nil
		case late:
			return nil, errors.Join(fmt.Errorf("no node leads a shard"), err)
		}
		if err := local.Pause(ctx, 100*time.Millisecond); err != nil {
			return nil, err
		}
	}
}

// awaitStatus waits until the cluster's status is as wanted.
func (c *carillon) awaitStatus(ctx context.Context, wanted func(client.ClusterStatus) bool) error {
	for {
		status, err := c.client.Status(ctx)
		if err == nil && wanted(status) {
			return nil
		}
		if waited := local.Pause(ctx, 100*time.Millisecond); waited != nil {
			return errors.Join(fmt.Errorf("%d of %d replicas are in sync", status.CopiesWhole, status.Copies), err, waited)
		}
	}
}

func (c *carillon) Stop() {
	if c.client != nil {
		_ = c.client.Close() // never fails
	}
	if c.cluster != nil {
		c.cluster.Stop()
	}
}
