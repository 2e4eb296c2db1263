// Package local runs real server processes on loopback: it starts, signals, kills and stops them, by their process IDs.
package local

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// stopLimit is how long a process may take to end after SIGTERM; then it is killed.
const stopLimit = 15 * time.Second

// Process is a process that can be started again and again. Its output is appended to a log file.
type Process struct {
	Name string
	Path string   // of the program
	Args []string // its arguments
	Log  string   // path of the log file
	// User runs the process as another user; nil means as this one. Used by programs that refuse to run as root.
	User *syscall.Credential
	// FlushDelay is added to each flush of the process and its children. It needs strace.
	FlushDelay time.Duration

	waiter sync.WaitGroup // one goroutine while the process is up

	mu   sync.Mutex
	cmd  *exec.Cmd     // guarded by mu; nil while it is down
	done chan struct{} // guarded by mu; closed when cmd has ended
}

// Start starts the process; it does nothing if it is up. The process is killed if this one dies.
func (p *Process) Start() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cmd != nil {
		return nil
	}
	log, err := os.OpenFile(p.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return fmt.Errorf("start %s: %w", p.Name, err)
	}
	defer log.Close()
	cmd := p.command()
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Dir = filepath.Dir(p.Log)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Credential: p.User}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start %s: %w", p.Name, err)
	}
	done := make(chan struct{})
	p.cmd, p.done = cmd, done
	p.waiter.Go(func() { // ends with the process
		_ = cmd.Wait() // how it ended is in its log
		p.mu.Lock()
		p.cmd = nil
		p.mu.Unlock()
		close(done)
	})
	return nil
}

// PID is the process ID; 0 while it is down.
func (p *Process) PID() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cmd == nil {
		return 0
	}
	return p.cmd.Process.Pid
}

// Up tells whether the process runs.
func (p *Process) Up() bool { return p.PID() != 0 }

// Signal sends a signal to the process, if it is up.
func (p *Process) Signal(sig syscall.Signal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cmd != nil {
		_ = p.cmd.Process.Signal(sig) // it may just have ended
	}
}

// WaitStopped waits until each thread of a process that has got SIGSTOP stands still. A thread first ends its system call.
func (p *Process) WaitStopped(ctx context.Context) error {
	runs := func(path string) bool {
		stat, err := readStat(path)
		return err == nil && stat[0] != "T"
	}
	for {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", p.PID())) // the pattern is sound
		if len(threads) == 0 {
			return fmt.Errorf("%s has ended; see %s", p.Name, p.Log)
		}
		if !slices.ContainsFunc(threads, runs) {
			return nil
		}
		if err := Pause(ctx, time.Millisecond); err != nil {
			return fmt.Errorf("%s does not stop: %w", p.Name, err)
		}
	}
}

// Kill ends the process with SIGKILL and waits for its end.
func (p *Process) Kill() { p.End(syscall.SIGKILL) }

// Stop ends the process with SIGTERM, and with SIGKILL if it takes too long.
func (p *Process) Stop() { p.End(syscall.SIGTERM) }

// End ends the process with the signal, and with SIGKILL if it takes too long.
func (p *Process) End(sig syscall.Signal) {
	p.mu.Lock()
	done, up := p.done, p.cmd != nil
	p.mu.Unlock()
	if !up {
		return
	}
	p.Signal(sig)
	p.Signal(syscall.SIGCONT) // one that was stopped would not see it
	limit := time.NewTimer(stopLimit)
	defer limit.Stop()
	select {
	case <-done:
	case <-limit.C:
		p.Signal(syscall.SIGKILL)
	}
	p.waiter.Wait()
}

// Memory is what the process and its children hold in bytes; what they share counts once.
func (p *Process) Memory() (sum int64, err error) {
	err = p.family(func(dir string, _ []string) error {
		rollup, err := os.ReadFile(dir + "/smaps_rollup")
		if err != nil {
			return err
		}
		for line := range strings.Lines(string(rollup)) {
			if rest, ok := strings.CutPrefix(line, "Pss:"); ok {
				kib, err := strconv.ParseInt(strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(rest), "kB")), 10, 64)
				sum += kib << 10
				return err
			}
		}
		return errors.New("the system does not say")
	})
	return sum, err
}

// ProcessorTime is what the process and its children have used since its start, in the system's ticks of 10 ms.
func (p *Process) ProcessorTime() (time.Duration, error) {
	var ticks int64
	err := p.family(func(_ string, stat []string) error {
		for _, text := range stat[11:15] { // user and system, and those of children that have ended
			n, err := strconv.ParseInt(text, 10, 64)
			if err != nil {
				return err
			}
			ticks += n
		}
		return nil
	})
	return time.Duration(ticks) * 10 * time.Millisecond, err
}

// family calls read for the process, and for each of its children that does not end meanwhile, with the directory in
// /proc and the fields of its stat that follow the name.
func (p *Process) family(read func(dir string, stat []string) error) error {
	pid := strconv.Itoa(p.PID())
	all, err := filepath.Glob("/proc/[0-9]*")
	if err != nil {
		return err
	}
	found := false
	for _, dir := range all {
		stat, err := readStat(dir)
		if err != nil {
			continue // it has ended
		}
		itself := dir == "/proc/"+pid
		if !itself && stat[1] != pid {
			continue
		}
		if err := read(dir, stat); err != nil && itself {
			return fmt.Errorf("what %s uses: %w", p.Name, err)
		}
		found = found || itself
	}
	if !found {
		return fmt.Errorf("what %s uses: it is down", p.Name)
	}
	return nil
}

// readStat returns the fields that follow the name in the stat of a process or a thread, given its directory in /proc.
func readStat(dir string) ([]string, error) {
	text, err := os.ReadFile(dir + "/stat")
	return strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:])), err // the name may contain anything
}

// StopAll stops processes at once and waits for all.
func StopAll(processes ...*Process) {
	var all sync.WaitGroup
	for _, p := range processes {
		all.Go(p.Stop)
	}
	all.Wait()
}

// Pause waits, or returns the context's error.
func Pause(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return ctx.Err()
	case <-ctx.Done():
		return errors.Join(ctx.Err(), context.Cause(ctx))
	}
}

// waitOK waits until the URL answers 200, or the process has ended.
func waitOK(ctx context.Context, p *Process, url string) error {
	for {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
		if err != nil {
			return err
		}
		response, err := http.DefaultClient.Do(request)
		if err == nil {
			response.Body.Close()
			if response.StatusCode == http.StatusOK {
				return nil
			}
		}
		if !p.Up() {
			return fmt.Errorf("%s ended while it was waited for; see %s", p.Name, p.Log)
		}
		if err := Pause(ctx, 20*time.Millisecond); err != nil {
			return fmt.Errorf("%s is not ready: %w; see %s", p.Name, err, p.Log)
		}
	}
}
