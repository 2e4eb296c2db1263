package bubble

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/simdisk"
	"github.com/carillon-timers/carillon/node"
)

// Node is one machine with a server on it. Its methods may be called from any goroutine.
type Node struct {
	Name, Host string
	// These count from the next start. Start fills in the network of Simulation.
	Config     node.Config
	Simulation node.Simulation
	Disk       *simdisk.Disk
	// OnLog, if set before the first start, is told each line that the node logs. It may kill the node, but not wait.
	OnLog func(line string)

	world       *World
	clockOffset atomic.Int64
	runs        sync.WaitGroup

	mu      sync.Mutex
	process *process // guarded by mu; the last one that was started
	lines   []string // guarded by mu; the log of all starts
}

// process is one run of the server.
type process struct {
	owner  *Node
	mount  *simdisk.Mount
	cancel context.CancelFunc
	killed atomic.Bool
	ended  chan struct{}
	err    error // set before ended is closed
}

func (p *process) up() bool {
	if p == nil {
		return false
	}
	select {
	case <-p.ended:
		return false
	default:
		return !p.killed.Load()
	}
}

// Write takes a line of the process's log.
func (p *process) Write(line []byte) (int, error) {
	if p.killed.Load() {
		return len(line), nil
	}
	n, text := p.owner, string(line)
	n.mu.Lock()
	n.lines = append(n.lines, text)
	n.mu.Unlock()
	written, err := n.world.log.Write(line)
	if n.OnLog != nil {
		n.OnLog(text)
	}
	return written, err
}

func (n *Node) last() *process {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.process
}

// Up tells whether the server runs.
func (n *Node) Up() bool { return n.last().up() }

// Exit is the error with which the server has ended by itself. It is nil while the server runs, and after a kill.
func (n *Node) Exit() error {
	if p := n.last(); p != nil && !p.up() && !p.killed.Load() {
		return p.err
	}
	return nil
}

// SetClock makes the wall clock of the machine wrong by so much.
func (n *Node) SetClock(offset time.Duration) { n.clockOffset.Store(int64(offset)) }

// Start starts the server; it does nothing if it is up. It does not wait for anything.
func (n *Node) Start() error {
	if n.Up() {
		return nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	p := &process{owner: n, mount: n.Disk.Mount(), cancel: cancel, ended: make(chan struct{})}
	server, err := node.New(n.Config, n.deps(p))
	if err != nil {
		return fmt.Errorf("start %s: %w", n.Name, err)
	}
	n.mu.Lock()
	n.process = p
	n.mu.Unlock()
	n.runs.Go(func() {
		defer close(p.ended)
		p.err = server.Run(ctx)
		if p.killed.Load() {
			return
		}
		if p.err != nil {
			slog.New(slog.NewTextHandler(p, nil)).Error("server exited", "self", n.Name, "error", p.err)
		}
		p.mount.Kill() // what has not stopped in time ends with a real process
		n.world.Net.Kill(n.Host)
	})
	return nil
}

func (n *Node) deps(p *process) node.Deps {
	network, disk := n.world.Net.Start(n.Host), n.Disk
	simulation := n.Simulation
	simulation.Gossip, simulation.ResolveWebhook, simulation.DialWebhook = network.Gossip, resolveWebhook, network.DialContext
	return node.Deps{
		Logger:    slog.New(slog.NewTextHandler(p, &slog.HandlerOptions{Level: n.world.level})),
		Now:       func() time.Time { return time.Now().Round(0).Add(time.Duration(n.clockOffset.Load())) },
		Suspended: func() time.Duration { return 0 },
		Listen:    network.Listen,
		Dial:      network.Dial,
		Disk:      p.mount,
		DiskSpace: func(string) (free, size int64, err error) {
			free, size = disk.Space()
			return free, size, nil
		},
		MemoryInUse: func() int64 { return 0 },
		Simulation:  &simulation,
	}
}

// Stop ends the server as SIGTERM does, and waits for its end.
func (n *Node) Stop() {
	if p := n.last(); p.up() {
		p.cancel()
		<-p.ended
	}
}

// Kill ends the server as SIGKILL does. What it has written without a flush stays in the page cache.
func (n *Node) Kill() { n.end(n.world.Net.Kill) }

// CutPower ends the machine. Each sector and name that was not flushed survives with the given probability.
func (n *Node) CutPower(survival float64) simdisk.Lost {
	n.end(n.world.Net.PowerOff)
	n.world.Net.PowerOff(n.Host) // also if the server was down
	return n.Disk.CutPower(survival)
}

// end silences the log first, then the network, then the disk. So nobody hears of the errors that the disk gives.
func (n *Node) end(disconnect func(host string)) {
	p := n.last()
	if !p.up() {
		return
	}
	p.killed.Store(true)
	disconnect(n.Host)
	p.mount.Kill()
	p.cancel()
}
