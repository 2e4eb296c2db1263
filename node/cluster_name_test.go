package node

import (
	"errors"
	"strings"
	"testing"
)

// Clusters whose --join lead to each other stay apart, a new node finds the one of its name, and a data directory keeps that.
func TestClustersAreKeptApartByName(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		start := func(id, name string, expect int) *testNode {
			config := c.config(id, expect)
			config.Cluster = name
			return c.start(config)
		}
		prod, staging, unnamed := start("a", "prod", 1), start("b", "staging", 1), start("c", "", 1)
		c.waitReady()
		joined := start("d", "staging", 0)
		c.waitReady()
		id := joined.dataDir.ClusterID()
		if id != staging.dataDir.ClusterID() || len(prod.state().Members) != 1 || len(unnamed.state().Members) != 1 {
			t.Errorf("d has joined %s", id)
		}
		poller.Eventually(t, func() error {
			if prod.gossip.Ignored() == 0 || len(prod.gossip.Peers()) != 1 {
				return errors.New("prod has not ignored the others")
			}
			return nil
		})
		c.stop("a")
		if err := start("a", "staging", 1).mustEnd(t); !strings.Contains(err.Error(), `belongs to the cluster "prod"`) {
			t.Errorf("with another name: %v", err)
		}
		c.stop("c")
		start("a", "", 0)
		start("c", "late", 0)
		c.waitReady()
		for id, want := range map[string]string{"a": "prod", "c": "late"} {
			if status, err := c.client(id).Status(t.Context()); status.ClusterName != want {
				t.Errorf("%s is of %q: %v", id, status.ClusterName, err)
			}
		}
	})
}
