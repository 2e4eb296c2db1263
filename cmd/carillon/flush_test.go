package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
)

// traced returns a command line that runs under strace, and a function that checks its flushes once it has ended.
func traced(t *testing.T, root string, args ...string) (cmd *exec.Cmd, check func()) {
	t.Helper()
	if exec.Command("strace", "-z", "true").Run() != nil {
		t.Skip("needs strace 5.2, and the permission to trace")
	}
	trace := filepath.Join(t.TempDir(), "trace")
	const calls = "trace=mkdirat,openat,linkat,unlinkat,/^renameat,fsync,fdatasync"
	options := []string{"-D", "-fyz", "--seccomp-bpf", "-e", calls, "-o", trace, os.Args[0]}
	cmd = exec.CommandContext(t.Context(), "strace", append(options, args...)...)
	cmd.Env = append(os.Environ(), "CARILLON_TEST_AS_COMMAND=1")
	cmd.Stderr = t.Output() // Wait then waits for strace too, which holds the pipe
	return cmd, func() {
		t.Helper()
		text, err := os.ReadFile(trace)
		if err != nil {
			t.Fatal(err)
		}
		d := strictDisk{t: t, names: map[string]bool{}, contents: map[string]bool{}}
		for line := range strings.Lines(string(text)) {
			d.follow(line, root)
		}
		d.end()
	}
}

// strictDisk follows system calls as a file system that keeps nothing without a flush.
type strictDisk struct {
	t *testing.T
	// names and contents have the paths whose name or content a power cut would lose.
	names, contents map[string]bool
	renames         int
}

var (
	tracedCall = regexp.MustCompile(`^\d+ +(\w+)\(`)
	quotedPath = regexp.MustCompile(`<([^>]*)>, "([^"]*)"`)
	openPath   = regexp.MustCompile(`\(\d+<([^>]*)>`)
)

func (d *strictDisk) follow(line, root string) {
	call := tracedCall.FindStringSubmatch(line)
	if call == nil || !strings.Contains(line, root) {
		return
	}
	var paths []string
	for _, match := range quotedPath.FindAllStringSubmatch(line, -1) {
		if filepath.IsAbs(match[2]) {
			match[1] = ""
		}
		paths = append(paths, filepath.Join(match[1], match[2]))
	}
	switch call[1] {
	case "mkdirat", "linkat":
		d.names[paths[len(paths)-1]] = true
	case "openat":
		if strings.Contains(line, "O_CREAT") {
			d.names[paths[0]], d.contents[paths[0]] = true, true
		}
	case "unlinkat":
		delete(d.names, paths[0])
	case "renameat", "renameat2":
		d.rename(paths[0], paths[1])
	case "fsync", "fdatasync":
		flushed := openPath.FindStringSubmatch(line)[1]
		delete(d.contents, flushed)
		maps.DeleteFunc(d.names, func(path string, _ bool) bool { return filepath.Dir(path) == flushed })
	}
}

func (d *strictDisk) rename(from, to string) {
	d.renames++
	if d.contents[from] && !isSpareSegment(from) {
		d.t.Errorf("%s is renamed before its content is flushed", from)
	}
	for path := range d.names {
		if strings.HasPrefix(path, from+"/") || strings.HasPrefix(to, path+"/") {
			d.t.Errorf("%s is put in place before the name %s is flushed", to, path)
		}
	}
	maps.DeleteFunc(d.names, func(path string, _ bool) bool { return path == from || strings.HasPrefix(path, from+"/") })
	d.names[to] = true
}

// isSpareSegment reports whether a file is the log's next one. Its writes flush by themselves, and it need not last.
func isSpareSegment(path string) bool { return filepath.Base(path) == "spare" }

func (d *strictDisk) end() {
	if d.renames == 0 {
		d.t.Error("no file was put in place")
	}
	for _, path := range slices.Sorted(maps.Keys(d.names)) {
		if !isSpareSegment(path) {
			d.t.Errorf("the name %s is never flushed", path)
		}
	}
}

// On a file system that keeps a name only after a flush of its directory, a power cut took raft.db and snapshots away.
func TestServerFlushesEveryName(t *testing.T) {
	t.Parallel()
	for _, store := range []string{"segment", "bolt"} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			root, addr := t.TempDir(), fmt.Sprint("127.0.0.1:", freeBase(t))
			server, check := traced(t, root, "server", "--id", "n1", "--dir", root+"/a/b/data", "--client", addr,
				"--peer", "127.0.0.1:0", "--gossip", "127.0.0.1:0", "--http", "", "--bootstrap-expect", "1",
				"--shards", "1", "--log-store", store, "--snapshot-entries", "100",
				"--backup-to", root+"/c/d", "--log-level", "error")
			if err := server.Start(); err != nil {
				t.Fatal(err)
			}
			for i := 0; ; i++ {
				got := carillon(t, "", "schedule", fmt.Sprint(i), "--in", "1h", "--queue", "q", "--addr", addr, "--timeout", "25s")
				if got.code != exit.OK || i == 10_000 {
					t.Errorf("no snapshot after %d timers: %v", i, got)
					break
				}
				if found, _ := filepath.Glob(root + "/a/b/data/shards/0/snapshots/*[0-9]"); len(found) > 0 {
					break
				}
			}
			if err := errors.Join(server.Process.Signal(os.Interrupt), server.Wait()); err != nil {
				t.Fatal(err)
			}
			check()
		})
	}
}

func TestCommandsFlushEveryName(t *testing.T) {
	t.Parallel()
	for _, line := range []string{
		"cert ROOT/a/certs --nodes n1",
		"context set prod --addr 127.0.0.1:1 --config ROOT/a/b/config.yaml",
	} {
		root := t.TempDir()
		cmd, check := traced(t, root, strings.Fields(strings.ReplaceAll(line, "ROOT", root))...)
		if err := cmd.Run(); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		check()
	}
}
