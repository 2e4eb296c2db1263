package measure

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// usage is what a node has taken of the machine since it started.
type usage struct {
	processor          time.Duration // the mean of the nodes
	written            int64         // bytes for the disk, the mean of the nodes
	memory, peakMemory int64         // resident bytes, the highest of the nodes
}

func (c *farCluster) usage() (u usage, err error) {
	nodes := int64(len(c.cluster.Nodes))
	for _, n := range c.cluster.Nodes {
		processor, err := n.ProcessorTime()
		if err != nil {
			return u, err
		}
		written, errWritten := procValue(n, "io", "write_bytes:")
		residentKiB, errResident := procValue(n, "status", "VmRSS:")
		peakKiB, errPeak := procValue(n, "status", "VmHWM:")
		if err := errors.Join(errWritten, errResident, errPeak); err != nil {
			return u, err
		}
		u.processor += processor / time.Duration(nodes)
		u.written += written / nodes
		u.memory = max(u.memory, residentKiB<<10)
		u.peakMemory = max(u.peakMemory, peakKiB<<10)
	}
	return u, nil
}

// procValue reads the number after a name in one of a process's files in /proc.
func procValue(n *local.Node, file, name string) (int64, error) {
	path := fmt.Sprintf("/proc/%d/%s", n.PID(), file)
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) > 1 && fields[0] == name {
			return strconv.ParseInt(fields[1], 10, 64)
		}
	}
	return 0, fmt.Errorf("%s has no line %q", path, name)
}

func mib(bytes int64) float64 { return float64(bytes) / (1 << 20) }

// diskUse is the space that the files under a directory take. A file with several hard links counts once.
func diskUse(dir string) (bytes int64, err error) {
	const blockBytes = 512
	seen := map[uint64]bool{}
	err = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		var stat syscall.Stat_t
		if err == nil {
			err = syscall.Lstat(path, &stat)
		}
		if errors.Is(err, fs.ErrNotExist) { // the node has deleted it meanwhile
			return nil
		}
		if err == nil && !seen[stat.Ino] {
			seen[stat.Ino] = true
			bytes += stat.Blocks * blockBytes
		}
		return err
	})
	return bytes, err
}

// diskFree is the space that is left on the disk of a directory.
func diskFree(dir string) (int64, error) {
	var stat syscall.Statfs_t
	err := syscall.Statfs(dir, &stat)
	return int64(stat.Bavail) * int64(stat.Bsize), err
}

// metrics are a node's values by series, such as name{label="value"}. The name alone has the sum of its series.
type metrics map[string]float64

func parseMetrics(text string) metrics {
	m := metrics{}
	for line := range strings.Lines(text) {
		space := strings.LastIndexByte(line, ' ')
		value, err := strconv.ParseFloat(strings.TrimSpace(line[space+1:]), 64)
		if space < 0 || err != nil || line[0] == '#' {
			continue
		}
		series := line[:space]
		m[series] = value
		if name, _, labeled := strings.Cut(series, "{"); labeled {
			m[name] += value
		}
	}
	return m
}

// metrics has an element for each node.
func (c *farCluster) metrics(ctx context.Context) (all []metrics, err error) {
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	for _, n := range c.cluster.Nodes {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.HTTP+"/metrics", nil)
		if err != nil {
			return nil, err
		}
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return nil, err
		}
		text, err := io.ReadAll(response.Body)
		if err := errors.Join(err, response.Body.Close()); err != nil {
			return nil, err
		}
		if response.StatusCode != http.StatusOK {
			return nil, fmt.Errorf("the metrics of %s have the status %s: expected 200", n.Name, response.Status)
		}
		all = append(all, parseMetrics(string(text)))
	}
	return all, nil
}

// leastGrowth is by how much a series has grown on the node where it has grown least.
func leastGrowth(before, after []metrics, series string) float64 {
	least := after[0][series] - before[0][series]
	for i := range after {
		least = min(least, after[i][series]-before[i][series])
	}
	return least
}
