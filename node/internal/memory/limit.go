package memory

import (
	"io/fs"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
)

// Source says where a limit comes from, in the words that an operator reads.
type Source string

// The sources of a limit.
const (
	FromOption  Source = "--memory-limit"
	FromCgroup  Source = "cgroup"
	FromRuntime Source = "GOMEMLIMIT"
	FromMachine Source = "machine"
)

// Limit is how much memory the process may use. The zero value says that this is not known.
type Limit struct {
	Bytes  int64
	Source Source
}

// unlimited is less than what cgroup v1 and the Go runtime say where nothing is limited.
const unlimited = 1 << 60

// FindLimit returns the limit that was chosen by an option, or else the lowest of the cgroup's, the runtime's and the
// machine's. root is where /proc and /sys are.
func FindLimit(option int64, root fs.FS) Limit {
	return findLimit(option, processRuntime.chosenLimit(), root)
}

func findLimit(option, runtimeLimit int64, root fs.FS) Limit {
	if option > 0 {
		return Limit{Bytes: option, Source: FromOption}
	}
	var lowest Limit
	for _, l := range []Limit{
		{Bytes: cgroupLimit(root), Source: FromCgroup},
		{Bytes: runtimeLimit, Source: FromRuntime},
		{Bytes: machineMemory(root), Source: FromMachine},
	} {
		if l.Bytes > 0 && l.Bytes < unlimited && (lowest.Bytes == 0 || l.Bytes < lowest.Bytes) {
			lowest = l
		}
	}
	return lowest
}

// forRuntime is the limit of the Go runtime that follows from this one. The kernel also counts what the runtime does not
// know of: the program's code, socket buffers, page tables, and pages of files that are not written yet.
func (l Limit) forRuntime() int64 {
	switch {
	case l.Bytes == 0:
		return math.MaxInt64
	case l.Source == FromRuntime:
		return l.Bytes
	}
	return l.Bytes - max(l.Bytes/10, min(l.Bytes/6, 64<<20))
}

// cgroupLimit is the lowest limit of the process's cgroup and of those above it, in version 1 or 2. In a container the
// path of the cgroup may not exist, and the root of the tree is the container's own. A limit above that root,
// such as that of an ECS task, shows only in memory.stat, and only in version 1.
func cgroupLimit(root fs.FS) int64 {
	lowest := int64(math.MaxInt64)
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // without the file there are none
	for line := range strings.Lines(string(groups)) {
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3) // 4:memory:/a/b, or 0::/a/b in version 2
		if len(parts) < 3 {
			continue
		}
		tree, files := "sys/fs/cgroup", []string{"memory.max", "memory.high"}
		if slices.Contains(strings.Split(parts[1], ","), "memory") {
			tree, files = "sys/fs/cgroup/memory", []string{"memory.limit_in_bytes"}
		} else if parts[1] != "" {
			continue
		}
		for group := path.Join("/", parts[2]); ; group = path.Dir(group) {
			for _, file := range files {
				lowest = min(lowest, readLimit(root, path.Join(tree, group, file)))
			}
			lowest = min(lowest, inheritedLimit(root, path.Join(tree, group, "memory.stat")))
			if group == "/" {
				break
			}
		}
	}
	return lowest
}

// readLimit reads a number of bytes. A file that is missing or says "max" limits nothing.
func readLimit(root fs.FS, name string) int64 {
	text, _ := fs.ReadFile(root, name)
	return parseLimit(string(text))
}

// inheritedLimit reads the lowest limit of a cgroup and of all its parents from its memory.stat.
func inheritedLimit(root fs.FS, name string) int64 {
	stat, _ := fs.ReadFile(root, name)
	for line := range strings.Lines(string(stat)) {
		if value, ok := strings.CutPrefix(line, "hierarchical_memory_limit "); ok {
			return parseLimit(value)
		}
	}
	return math.MaxInt64
}

func parseLimit(text string) int64 {
	limit, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	if err != nil {
		return math.MaxInt64
	}
	return limit
}

// machineMemory is what Linux says that the machine has; 0 on other systems.
func machineMemory(root fs.FS) int64 {
	info, _ := fs.ReadFile(root, "proc/meminfo")
	for line := range strings.Lines(string(info)) {
		if words := strings.Fields(line); len(words) == 3 && words[0] == "MemTotal:" && words[2] == "kB" {
			kib, _ := strconv.ParseInt(words[1], 10, 64) // 0 if it is no number
			return kib << 10
		}
	}
	return 0
}
