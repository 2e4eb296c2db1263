package workcmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

const (
	// killDelay is how long a command may take to exit after SIGTERM.
	killDelay = 5 * time.Second
	// tailBytes is how much of a command's standard error goes into the error of a failed attempt.
	tailBytes = 512
	// lineBytes is how much of a line of output is kept for a note.
	lineBytes = 200
)

// runner runs a command for each delivery.
type runner struct {
	argv       []string // the command and its arguments
	refuseCode int      // the exit code that makes a dead letter; 0 is none
	extend     bool     // whether to extend the lease while the command runs
	out        io.Writer
	errs       io.Writer

	mu sync.Mutex
	// groups are the running process groups; guarded by mu. Each command has its own, so that Ctrl-C on the terminal
	// does not reach it.
	groups map[int]bool
	// killed means that commands which exit from now on have not failed; guarded by mu.
	killed bool
}

// handle is the client.Handler.
func (c *runner) handle(ctx context.Context, d client.Delivery) error {
	if c.extend && !d.AtMostOnce {
		stop := c.keepLease(ctx, d)
		defer stop()
	}
	var tail tailBuffer
	var lastOut, lastErr lastLine
	cmd := exec.CommandContext(ctx, c.argv[0], c.argv[1:]...)
	cmd.Stdin = bytes.NewReader(d.Payload)
	cmd.Stdout = c.out
	if d.WantsNote { // only then may standard output leave this machine
		cmd.Stdout = io.MultiWriter(c.out, &lastOut)
	}
	cmd.Stderr = io.MultiWriter(c.errs, &tail, &lastErr)
	cmd.Env = append(os.Environ(), DeliveryEnv(d)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = killDelay
	err := c.run(cmd)
	switch {
	case err == nil || errors.Is(err, exec.ErrWaitDelay) && cmd.ProcessState.Success():
		d.SetNote(cmp.Or(lastOut.String(), lastErr.String()))
		return nil
	case errors.Is(context.Cause(ctx), client.ErrLeaseEnded):
		lease := render.Duration(d.LeaseEnd.Sub(d.HandedOut))
		c.report(d, "its lease of "+lease+" ended, so the command was terminated and the timer will be retried; "+
			"for more time, use --extend or give the timer a longer --lease")
		return fmt.Errorf("%s: %w", c.argv[0], client.ErrLeaseEnded)
	case ctx.Err() != nil || c.wasKilled():
		c.report(d, "the command was terminated because this worker is stopping; another worker will get the timer")
		return fmt.Errorf("%s: %w", c.argv[0], context.Canceled)
	}
	err = fmt.Errorf("%s: %w", c.argv[0], err)
	c.report(d, err.Error())
	// The last line tells the cause as a rule, so it comes first: notes and lists show only the beginning of an error.
	line := cmp.Or(lastErr.String(), lastOut.String())
	if line != "" {
		err = fmt.Errorf("%w: %s", err, line)
	}
	if text := tail.String(); text != "" && text != line {
		err = fmt.Errorf("%w\n%s", err, text)
	}
	if c.refuseCode != 0 && cmd.ProcessState != nil && cmd.ProcessState.ExitCode() == c.refuseCode {
		return client.Refuse(err)
	}
	return err
}

// report prints what happened to a delivery on standard error.
func (c *runner) report(d client.Delivery, what string) {
	fmt.Fprintf(c.errs, "%s, attempt %d: %s\n", render.Safe(d.ID), d.Attempt, what)
}

func (c *runner) run(cmd *exec.Cmd) error {
	if err := cmd.Start(); err != nil {
		return err
	}
	group := cmd.Process.Pid
	c.mu.Lock()
	if c.groups == nil {
		c.groups = map[int]bool{}
	}
	c.groups[group] = true
	c.mu.Unlock()
	err := cmd.Wait()
	c.mu.Lock()
	delete(c.groups, group)
	c.mu.Unlock()
	return err
}

// kill kills the running commands and their child processes.
func (c *runner) kill() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.killed = true
	for group := range c.groups {
		_ = syscall.Kill(-group, syscall.SIGKILL) // it may just have ended
	}
}

func (c *runner) wasKilled() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.killed
}

// keepLease extends the lease whenever half of it has passed, until stop is called.
func (c *runner) keepLease(ctx context.Context, d client.Delivery) (stop func()) {
	var wg sync.WaitGroup
	running, cancel := context.WithCancel(ctx)
	ticker := time.NewTicker(max(d.LeaseEnd.Sub(d.HandedOut)/2, 10*time.Millisecond))
	wg.Go(func() {
		defer ticker.Stop()
		for {
			select {
			case <-running.Done():
				return
			case <-ticker.C:
			}
			_, err := d.ExtendLease(running, 0)
			if errors.Is(err, client.ErrStale) && running.Err() == nil {
				c.report(d,
					"this worker has lost the delivery, because the timer was cancelled or changed or its leader "+
						"failed; the command will be terminated when the lease ends")
				return
			}
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// lockedWriter serialises the writes of concurrent commands.
type lockedWriter struct {
	mu sync.Mutex
	w  io.Writer // used with mu held
}

func (l *lockedWriter) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(p)
}

// tailBuffer keeps the last tailBytes.
type tailBuffer struct{ b []byte }

func (t *tailBuffer) Write(p []byte) (int, error) {
	t.b = append(t.b, p...)
	if extra := len(t.b) - tailBytes; extra > 0 {
		t.b = append(t.b[:0], t.b[extra:]...)
	}
	return len(p), nil
}

func (t *tailBuffer) String() string { return strings.TrimSpace(strings.ToValidUTF8(string(t.b), "")) }

// lastLine keeps the first lineBytes of the last line that is not blank. A carriage return ends a line too, as in a
// progress bar.
type lastLine struct {
	line  []byte
	ended bool // the next byte that is not white space begins another line
}

func (l *lastLine) Write(p []byte) (int, error) {
	for _, c := range p {
		switch {
		case c == '\n' || c == '\r':
			l.ended = true
		case l.ended && (c == ' ' || c == '\t'):
		case l.ended:
			l.line, l.ended = append(l.line[:0], c), false
		case len(l.line) < lineBytes:
			l.line = append(l.line, c)
		}
	}
	return len(p), nil
}

func (l *lastLine) String() string { return strings.TrimSpace(strings.ToValidUTF8(string(l.line), "")) }
