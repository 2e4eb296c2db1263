package local

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// A child's flush is delayed, and the process stays the program itself: strace is neither it nor a child of it.
func TestFlushDelay(t *testing.T) {
	t.Parallel()
	if err := exec.Command("strace", "--output=/dev/null", "true").Run(); err != nil {
		t.Skipf("strace does not work here: %v", err)
	}
	const script = `sync log; tracer=$(grep TracerPid /proc/$$/status | cut -f2); echo "self $$"; grep -h PPid /proc/$tracer/status`
	p := &Process{
		Name:       "flusher",
		Path:       "/bin/sh",
		Args:       []string{"-c", script},
		Log:        filepath.Join(t.TempDir(), "log"),
		FlushDelay: 300 * time.Millisecond,
	}
	began := time.Now()
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	pid := p.PID()
	p.waiter.Wait()
	if took := time.Since(began); took < p.FlushDelay {
		t.Errorf("the flush took at most %v, want at least %v", took, p.FlushDelay)
	}
	log, err := os.ReadFile(p.Log)
	if err != nil {
		t.Fatal(err)
	}
	var self, tracersParent int
	_, err = fmt.Sscanf(string(log), "self %d\nPPid: %d", &self, &tracersParent)
	if err != nil || self != pid || tracersParent == pid {
		t.Errorf("want the process %d, with a tracer that is not its child; got %v:\n%s", pid, err, log)
	}
}
