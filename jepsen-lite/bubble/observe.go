package bubble

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// readyEvery is how often WaitReady asks.
const readyEvery = 100 * time.Millisecond

// get reads a page from the node's HTTP port.
func (n *Node) get(ctx context.Context, path string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.Config.HTTPAddr+path, nil)
	if err != nil {
		return "", err
	}
	transport := &http.Transport{DialContext: n.world.Clients.DialContext, DisableKeepAlives: true, DisableCompression: true}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return "", fmt.Errorf("get %s from %s: %w", path, n.Name, err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("get %s from %s: %s: %s", path, n.Name, response.Status, strings.TrimSpace(string(text)))
	}
	return string(text), err
}

// Ready asks the node once whether it is ready, and says why not.
func (n *Node) Ready(ctx context.Context) error {
	_, err := n.get(ctx, "/readyz")
	return err
}

// WaitReady waits until the node says that it is ready.
func (n *Node) WaitReady(ctx context.Context) error {
	for {
		if !n.Up() {
			return errors.Join(fmt.Errorf("%s ended while it was waited for", n.Name), n.Exit())
		}
		err := n.Ready(ctx)
		if err == nil {
			return nil
		}
		if local.Pause(ctx, readyEvery) != nil {
			return fmt.Errorf("%s is not ready: %w", n.Name, err)
		}
	}
}

// Metrics reads the node's metrics.
func (n *Node) Metrics(ctx context.Context) (local.Metrics, error) {
	text, err := n.get(ctx, "/metrics")
	if err != nil {
		return nil, err
	}
	return local.ParseMetrics(text)
}

// Logged returns the lines of the node's log that match, of all its starts.
func (n *Node) Logged(pattern *regexp.Regexp) []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	var lines []string
	for _, line := range n.lines {
		if pattern.MatchString(line) {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return lines
}

// FindLogged returns the first line of a node's log that matches, as an error.
func (c *Cluster) FindLogged(patterns ...*regexp.Regexp) error {
	for _, pattern := range patterns {
		for _, n := range c.All() {
			if lines := n.Logged(pattern); len(lines) > 0 {
				return fmt.Errorf("%s has logged: %s", n.Name, lines[0])
			}
		}
	}
	return nil
}

// Hashes are the state hashes that nodes have shown, by position and node.
type Hashes map[Position]map[string]float64

// Position is an entry in the log of a shard, which is named by its labels.
type Position struct {
	shard string
	index float64
}

// Add fails if another node has shown another hash at the same position.
func (h Hashes) Add(node string, metrics local.Metrics) error {
	for shard, index := range metrics["carillon_shard_state_index"] {
		at := Position{shard: shard, index: index}
		hash := metrics["carillon_shard_state_hash"][shard]
		for other, theirs := range h[at] {
			if theirs != hash {
				return fmt.Errorf("after entry %.0f of %s, the state hash of %s is %x and that of %s is %x",
					index, shard, node, uint64(hash), other, uint64(theirs))
			}
		}
		if h[at] == nil {
			h[at] = map[string]float64{}
		}
		h[at][node] = hash
	}
	return nil
}

// ShardsAgreed counts the shards for which at least so many nodes have shown the same position.
func (h Hashes) ShardsAgreed(nodes int) int {
	shards := map[string]bool{}
	for at, byNode := range h {
		if len(byNode) >= nodes {
			shards[at.shard] = true
		}
	}
	return len(shards)
}
