// Package measure puts the same loads on Carillon and on what one would use instead, each as real processes on this machine, and prints
// tables: rates, lateness, and what the servers took of the processors and of the memory.
//
// plan.go says what is measured for each target, system.go what a system has to offer, and runner.go which figures
// count. page.go makes the performance page from the results. far.go is the benchmark of far timers, which has a
// command line of its own. The method and the figures are in docs/reference/performance.md.
package measure

import (
	"context"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// System is what is measured. Its methods but Schedule are called by one goroutine.
type System interface {
	// Title names the system with its version and how it is set up.
	Title() string
	// Start starts the servers with their data under dir, and connects. An error that wraps exec.ErrNotFound says that the system is not
	// installed.
	Start(ctx context.Context, dir string) error
	// Servers are the processes.
	Servers() []*local.Process
	// Schedule returns when all the timers are on the disks of a majority. Called by many goroutines at once.
	Schedule(ctx context.Context, timers []Timer) error
	// Work delivers what is due until the context ends; each timer is acked when the handler has returned.
	Work(ctx context.Context, handle func(id string)) error
	// Stop ends the connections and the servers, also after a Start that failed.
	Stop()
}

// Replicated is a System that goes on by itself when a server is lost.
type Replicated interface {
	// Leader waits until all servers take part, and returns the one whose loss hurts most.
	Leader(ctx context.Context) (*local.Process, error)
}

// Timer is what is scheduled.
type Timer struct {
	ID      string
	Due     time.Time
	Payload []byte
	// Only a realistic timer has what follows. A system stores it with the timer, and delivers it.
	ContentType     string
	Labels, Headers map[string]string
}

// Subject is a column of the tables.
type Subject struct {
	// Name is that of -systems.
	Name string
	// New makes the system.
	New func(Config) System
}
