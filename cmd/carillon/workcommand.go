package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/carillon-timers/carillon/client"
)

const (
	// killDelay is how long a command may take to end after SIGTERM.
	killDelay = 5 * time.Second
	// tailBytes of a command's standard error go into the error of a failed attempt.
	tailBytes = 512
)

// workCommand runs a command for each delivery.
type workCommand struct {
	line   []string // the command and its arguments
	refuse int      // the exit code for the dead letters; 0 is none
	extend bool     // the leases, while the command runs
	out    io.Writer
	errs   io.Writer

	mu sync.Mutex
	// groups are the process groups that run; guarded by mu. Each command has its own, so that a Ctrl-C on the terminal does not reach it.
	groups map[int]bool
	// killed: what ends now did not fail; guarded by mu.
	killed bool
}

// handle is the client.Handler.
func (c *workCommand) handle(ctx context.Context, d client.Delivery) error {
	if c.extend && !d.AtMostOnce {
		defer c.extending(ctx, d)()
	}
	var tail tailBuffer
	cmd := exec.CommandContext(ctx, c.line[0], c.line[1:]...)
	cmd.Stdin = bytes.NewReader(d.Payload)
	cmd.Stdout = c.out
	cmd.Stderr = io.MultiWriter(c.errs, &tail)
	cmd.Env = append(os.Environ(), environment(d)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = killDelay
	err := c.run(cmd)
	switch {
	case err == nil || errors.Is(err, exec.ErrWaitDelay) && cmd.ProcessState.Success():
		return nil
	case errors.Is(context.Cause(ctx), client.ErrLeaseEnded):
		c.tell(d, "its lease of "+spanText(d.LeaseEnd.Sub(d.HandedOut))+" ended, and so did the command; it is tried again. --extend, or a longer --lease of the timer, gives it more time")
		return fmt.Errorf("%s: %w", c.line[0], client.ErrLeaseEnded)
	case ctx.Err() != nil || c.wasKilled():
		c.tell(d, "was ended with this worker; others get it")
		return fmt.Errorf("%s: %w", c.line[0], context.Canceled)
	}
	err = fmt.Errorf("%s: %w", c.line[0], err)
	c.tell(d, err.Error())
	if text := tail.String(); text != "" {
		err = fmt.Errorf("%w: %s", err, text)
	}
	if c.refuse != 0 && cmd.ProcessState != nil && cmd.ProcessState.ExitCode() == c.refuse {
		return client.Refuse(err)
	}
	return err
}

// tell says on standard error what happened to a delivery.
func (c *workCommand) tell(d client.Delivery, what string) {
	fmt.Fprintf(c.errs, "%s, attempt %d: %s\n", shown(d.ID), d.Attempt, what)
}

func (c *workCommand) run(cmd *exec.Cmd) error {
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

// kill ends what runs, with all that it has started.
func (c *workCommand) kill() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.killed = true
	for group := range c.groups {
		_ = syscall.Kill(-group, syscall.SIGKILL) // it may just have ended
	}
}

func (c *workCommand) wasKilled() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.killed
}

// extending keeps the delivery's lease until stop is called: each time half of it is over it is extended.
func (c *workCommand) extending(ctx context.Context, d client.Delivery) (stop func()) {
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
			if _, err := d.ExtendLease(running, 0); errors.Is(err, client.ErrStale) && running.Err() == nil {
				c.tell(d, "is not this worker's any more: it was cancelled or changed, or its leader died; the command is ended with the lease")
				return
			}
		}
	})
	return func() { cancel(); wg.Wait() }
}

// environment tells a command about its delivery. A value with a NUL cannot be in an environment and is left out.
func environment(d client.Delivery) []string {
	var env, changed []string
	add := func(name, value string) {
		if os.Getenv("CARILLON_"+name) != value || isOfDelivery("CARILLON_"+name) {
			changed = append(changed, "CARILLON_"+name)
		}
		if !strings.Contains(value, "\x00") {
			env = append(env, "CARILLON_"+name+"="+value)
		}
	}
	for k, v := range d.Headers {
		add("HEADER_"+envName(k), v)
	}
	for k, v := range d.Labels {
		add("LABEL_"+envName(k), v)
	}
	add("NAMESPACE", d.Namespace)
	add("ID", d.ID)
	add("QUEUE", d.Queue)
	add("DUE", stamp(d.Due))
	add("HANDED_OUT", stamp(d.HandedOut))
	add("LEASE_END", stamp(d.LeaseEnd))
	add("LATENESS_MS", strconv.FormatFloat(lateness(d), 'f', -1, 64))
	add("ATTEMPT", strconv.Itoa(d.Attempt))
	add("LAST", flagText(d.Last))
	add("AT_MOST_ONCE", flagText(d.AtMostOnce))
	add("EPOCH", strconv.FormatInt(d.Epoch, 10))
	add("REVISION", strconv.FormatInt(d.Revision, 10))
	add("SHARD", strconv.Itoa(d.Shard))
	add("CONTENT_TYPE", d.ContentType)
	return append(env, ofDelivery+"="+strings.Join(changed, " "))
}

func flagText(b bool) string {
	if b {
		return "1"
	}
	return "0"
}

// envName spells a key as a name of the environment.
func envName(key string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z':
			return r - 'a' + 'A'
		case r >= 'A' && r <= 'Z', r >= '0' && r <= '9':
			return r
		}
		return '_'
	}, key)
}

// lockedWriter keeps the writes of commands that run at once apart.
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
