package gossip

import (
	"errors"
	"fmt"
	stdlog "log"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/carillon-timers/carillon/node/internal/loop"
)

// keyLogEvery is how often the log mentions gossip that was encrypted with another key.
const keyLogEvery = 5 * time.Second

// Config says where and how a process gossips.
type Config struct {
	// Self is what the process announces at first. Self.Gossip is the address to advertise.
	Self Meta
	// BindAddr is the host:port for both TCP and UDP. Port 0 takes a free one.
	BindAddr string
	// RejoinEvery is the longest pause between two rounds of asking the seeds.
	RejoinEvery time.Duration
	// HTTPAnswer is sent to a caller that speaks HTTP to the gossip port.
	HTTPAnswer []byte
	// Secure sets memberlist's encryption.
	Secure func(*memberlist.Config)
}

// Deps are what gossip needs from the rest of the node.
type Deps struct {
	// Seeds lists the gossip addresses at which other nodes may be.
	Seeds func() []string
	// Transport opens the gossip port of a simulated network. It is nil for the real one.
	Transport func(addr string) (memberlist.Transport, error)
	Monotonic func() time.Time
	Logger    *slog.Logger
}

// Gossip is this process's part in the gossip of its cluster.
type Gossip struct {
	*table

	// These are set before sharing.
	config     Config
	deps       Deps
	list       *memberlist.Memberlist
	log        *memberlistLog
	boundAddr  string
	seenAsAddr string
	rejoin     loop.Signal

	seedsAsked atomic.Bool
	// left stops updates: memberlist soon forgets a process that has left, and then panics at one.
	left atomic.Bool
}

// Open binds the gossip port and starts memberlist. The caller must call Close.
func Open(config Config, deps Deps) (*Gossip, error) {
	if err := config.Self.checkSize(); err != nil {
		return nil, err
	}
	g := &Gossip{
		table:  newTable(config.Self, deps),
		config: config,
		deps:   deps,
		log:    &memberlistLog{logger: deps.Logger, monotonic: deps.Monotonic},
		rejoin: loop.NewSignal(),
	}
	c, err := g.memberlistConfig()
	if err != nil {
		return nil, err
	}
	g.list, err = g.createMemberlist(c)
	if err != nil {
		return nil, fmt.Errorf("gossip on %s: %w", config.BindAddr, err)
	}
	g.boundAddr = net.JoinHostPort(c.BindAddr, strconv.Itoa(c.BindPort))
	g.mu.Lock()
	defer g.mu.Unlock()
	g.seenAsAddr = g.alive[g.process].Gossip
	return g, nil
}

func (g *Gossip) memberlistConfig() (*memberlist.Config, error) {
	c := memberlist.DefaultLocalConfig()
	var err error
	c.BindAddr, c.BindPort, err = resolve(g.config.BindAddr)
	if err != nil {
		return nil, fmt.Errorf("gossip address: %w", err)
	}
	c.AdvertiseAddr, c.AdvertisePort, err = resolve(g.config.Self.Gossip)
	if err != nil {
		return nil, fmt.Errorf("gossip address to advertise: %w", err)
	}
	c.Name = g.process
	g.config.Secure(c)

	c.ProbeTimeout = time.Duration(100*max(g.config.Self.Timeouts, 1)) * time.Millisecond
	c.ProbeInterval = 2 * c.ProbeTimeout
	c.SuspicionMult = 3
	c.SuspicionMaxTimeoutMult = 3
	c.AwarenessMaxMultiplier = 2
	c.GossipInterval = 50 * time.Millisecond
	c.TCPTimeout = 2 * time.Second
	c.EnableCompression = false
	// With memberlist's 2, both messages may go to the same one of two other nodes, and the second learns 15 s later.
	c.RetransmitMult = 8

	c.Delegate = delegate{g.table}
	c.Events = delegate{g.table}
	c.Alive = delegate{g.table}
	c.Logger = stdlog.New(g.log, "", 0)
	return c, nil
}

func (g *Gossip) createMemberlist(c *memberlist.Config) (list *memberlist.Memberlist, err error) {
	switch {
	case g.deps.Transport != nil:
		c.Transport, err = g.deps.Transport(g.config.BindAddr)
	case c.BindPort == 0: // only memberlist's own transport looks for a port that is free for both TCP and UDP
		return memberlist.Create(c)
	default:
		c.Transport, err = openPort(c, g.config.HTTPAnswer)
	}
	if err != nil {
		return nil, err
	}
	list, err = memberlist.Create(c)
	if err != nil {
		return nil, errors.Join(err, c.Transport.Shutdown())
	}
	return list, nil
}

// resolve turns host:port into the IP address that memberlist demands.
func resolve(addr string) (ip string, port int, err error) {
	resolved, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil {
		return "", 0, err
	}
	if resolved.IP == nil {
		return "0.0.0.0", resolved.Port, nil
	}
	return resolved.IP.String(), resolved.Port, nil
}

// BoundAddr is the address on which gossip listens.
func (g *Gossip) BoundAddr() string { return g.boundAddr }

// SeenAs is this process's gossip address as the others see it: the advertised one, resolved.
func (g *Gossip) SeenAs() string { return g.seenAsAddr }

// Update changes what this process announces. It waits at most the given time for the change to spread.
func (g *Gossip) Update(wait time.Duration, change func(*Meta)) {
	changed := g.changeOwn(change)
	if !changed || g.left.Load() {
		return
	}
	if err := g.list.UpdateNode(wait); err != nil {
		g.logger.Debug("failed to spread gossip update in time", "error", err)
	}
}

// Leave announces that this process goes away, so that the others need not suspect it first.
func (g *Gossip) Leave(wait time.Duration) error {
	g.left.Store(true)
	return g.list.Leave(wait)
}

// Close leaves, waiting at most the given time for that to spread, and ends memberlist's goroutines.
func (g *Gossip) Close(wait time.Duration) error {
	if err := g.Leave(wait); err != nil {
		g.logger.Debug("failed to spread gossip leave in time", "error", err)
	}
	defer g.log.closed.Store(true)
	return g.list.Shutdown()
}

// memberlistLog passes memberlist's lines to slog.
type memberlistLog struct {
	logger    *slog.Logger     // set before sharing
	monotonic func() time.Time // set before sharing
	// closed drops the lines of goroutines that outlive memberlist's Shutdown.
	closed      atomic.Bool
	keyWarnedAt atomic.Pointer[time.Time]
}

func (l *memberlistLog) Write(line []byte) (int, error) {
	if l.closed.Load() {
		return len(line), nil
	}
	text := strings.TrimSpace(string(line))
	wrongKey := strings.Contains(text, "could decrypt") || strings.Contains(text, "remote state is")
	now, last := l.monotonic(), l.keyWarnedAt.Load()
	if wrongKey && (last == nil || now.Sub(*last) > keyLogEvery) {
		l.keyWarnedAt.Store(&now)
		l.logger.Warn("failed to read another node's gossip; compare --tls, --tls-mode and gossip.keys", "error", text)
	} else {
		l.logger.Debug(text)
	}
	return len(line), nil
}
