package local

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
)

// Metrics are the values of a node's metrics, by name and then by labels as they are written: `shard="3"`.
type Metrics map[string]map[string]float64

// Sum adds up the values of a metric over all its labels.
func (m Metrics) Sum(name string) float64 {
	var sum float64
	for _, value := range m[name] {
		sum += value
	}
	return sum
}

// Metrics reads the node's metrics.
func (n *Node) Metrics(ctx context.Context) (Metrics, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.HTTP+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, fmt.Errorf("read the metrics of %s: %w", n.Name, err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return nil, fmt.Errorf("read the metrics of %s: %w", n.Name, err)
	}
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("read the metrics of %s: %s: %s", n.Name, response.Status, text)
	}
	return ParseMetrics(string(text))
}

// ParseMetrics reads the text format of Prometheus.
func ParseMetrics(text string) (Metrics, error) {
	metrics := Metrics{}
	for line := range strings.Lines(text) {
		space := strings.LastIndexByte(line, ' ')
		if space < 0 || strings.HasPrefix(line, "#") {
			continue
		}
		value, err := strconv.ParseFloat(strings.TrimSpace(line[space:]), 64)
		if err != nil {
			return nil, fmt.Errorf("invalid metric %q: %w", line, err)
		}
		name, labels, _ := strings.Cut(line[:space], "{")
		if metrics[name] == nil {
			metrics[name] = map[string]float64{}
		}
		metrics[name][strings.TrimSuffix(labels, "}")] = value
	}
	return metrics, nil
}

// Logged returns the lines of the process's log that match, of all its starts.
func (p *Process) Logged(pattern *regexp.Regexp) []string {
	text, _ := os.ReadFile(p.Log) // a process that has not run has none
	var lines []string
	for line := range strings.Lines(string(text)) {
		if pattern.MatchString(line) {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return lines
}

// Lines that a node logs about a replica.
var (
	// Diverged says that its state differs from that of another replica.
	Diverged = regexp.MustCompile(`replica state diverged`)
	// Damaged says that one of its files does not hold what was written.
	Damaged = regexp.MustCompile(`level=(WARN|ERROR) .*damaged`)
)

// FindLogged returns the first line of a node's log that matches, as an error. A cluster heals a bad replica so quickly
// that clients may see nothing of it.
func (c *Cluster) FindLogged(patterns ...*regexp.Regexp) error {
	for _, pattern := range patterns {
		for _, node := range c.All() {
			if lines := node.Logged(pattern); len(lines) > 0 {
				return fmt.Errorf("%s has logged: %s", node.Name, lines[0])
			}
		}
	}
	return nil
}
