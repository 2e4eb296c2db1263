package peer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"
)

// Fixed limits of the wire format.
const (
	// fragmentBytes is the most payload that one frame carries; a larger message travels in several, so that a small
	// urgent frame never waits for more than one of them and what the writer has in hand.
	fragmentBytes = 128 << 10
	// flushBytes is how much the writer collects before it writes.
	flushBytes = 64 << 10
	// maxFragmentedMessages is how many messages of several fragments a connection has under way at once. With many
	// more, on a slow way, each would pass its deadline half sent, and all would be sent again.
	maxFragmentedMessages = 4
	// maxFlaps is how many connections in a row may break within BackoffMax and still be dialled again at once.
	maxFlaps = 3
	// idleBufferBytes is the writer's buffer on a connection with nothing to send.
	idleBufferBytes = 4 << 10
	// maxFrameBytes bounds the payload of a frame that is read: a fragment and its length prefix.
	maxFrameBytes = fragmentBytes + 4
	// maxNameBytes bounds node IDs, cluster IDs, boot IDs and versions.
	maxNameBytes = 255
	// maxHandshakes bounds the connections that have been accepted and have not introduced themselves yet.
	maxHandshakes = 128
	// maxUrgentMessages bounds the urgent lane of a connection, in messages.
	maxUrgentMessages = 8192
)

// Config is what a Mux needs.
type Config struct {
	// NodeID is this node's name, 1 to 255 bytes; it is the raft.ServerAddress of its replicas.
	NodeID string
	// BootID names this run of the process, up to 255 bytes; a node that restarts has a new one.
	BootID string
	// Version is the program's version; it is shown to peers and not compared.
	Version string
	// ClusterID returns the cluster's ID, or "" while the node belongs to none. It may grow from "" to an ID while the
	// mux runs, and never change afterwards. It is called often and must not wait. Nil means always "".
	ClusterID func() string
	// Disk returns the number of this node's disk, which counts the disks that it had before. It changes only together
	// with ClusterID, and is read after it.
	// OldestDisk returns the lowest disk number that a node may have; it may grow (DropFormer). Neither may block.
	// Nil means always 0.
	Disk       func() uint64
	OldestDisk func(node string) uint64
	// Resolve returns the address of a node, host:port. It is called before each dial and must not wait.
	Resolve func(node string) (addr string, ok bool)
	// Dial opens a connection. Nil means a net.Dialer over TCP.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// OnPeerLost is called when the connection to a node breaks and the immediate re-dials (0, 2, 10 and 40 ms after)
	// fail. refused says that the process with bootID is gone, or has closed its listener in order to end: the last
	// dial was answered with "connection refused", or another boot has answered in its place. Else nothing is proven.
	// It is called from a goroutine of its own and may wait. Nil means nobody asks.
	OnPeerLost func(node string, bootID string, refused bool)
	// OnExpected is called when a member of a cluster that this node does not belong to dials it under its own ID: that
	// cluster takes this node for one of its members. It must not wait. Nil means nobody asks.
	OnExpected func(caller, cluster string)
	// MayStand reports whether this node's replica of a group may stand for election when it misses a leader; it must not
	// wait. Nil means always.
	MayStand func(group uint32) bool
	// OnTunnel is given each connection that another node has opened by Tunnel, and has to close it. Nil refuses them.
	OnTunnel func(net.Conn)
	// Stranger is written to a client that speaks HTTP or gRPC to this port. It may be nil.
	Stranger []byte
	// Logger is where losses, refusals and bad frames are logged. Nil discards.
	Logger *slog.Logger
}

// limits are what a Mux allows. Each has an error, an answer or a wait at its end.
type limits struct {
	// CallTimeout is the deadline of a Raft call, and of a Call whose context has none. A request with large entries
	// gets one more second per MiB.
	CallTimeout time.Duration
	// DialTimeout bounds one dial with its handshake.
	DialTimeout time.Duration
	// DeadAfter is how long a connection may be silent before it counts as broken; each side sends something at least
	// every third of it.
	DeadAfter time.Duration
	// BackoffMin and BackoffMax bound the pause after a dial that failed; it doubles.
	BackoffMin, BackoffMax time.Duration

	// MaxMessage is the largest message, in bytes, sent or received. Beyond: ErrTooLarge.
	MaxMessage int
	// GroupQueue is the most messages that one group may have waiting, per connection on the way out and per group on
	// the way in. Beyond: ErrQueueFull, or RemoteError of KindBusy.
	GroupQueue int
	// GroupQueueBytes bounds the same in bytes; a single larger message passes alone.
	GroupQueueBytes int
	// Handlers and GroupHandlers bound the calls served at once, in all and per group. Beyond: RemoteError of KindBusy.
	Handlers, GroupHandlers int
	// AppendBytes bounds the entries of one AppendEntries request; one that is larger is cut to the entries that fit, at
	// least one, and Raft sends the rest in the next. Raft itself bounds their number only.
	AppendBytes int
	// PipelineDepth is the most AppendEntries of one pipeline in flight, at least 2.
	PipelineDepth int

	// SnapshotRate bounds the bytes per second of all snapshots that this node sends, SnapshotSends how many are under
	// way at once, until their last byte; the others wait.
	SnapshotRate, SnapshotSends int
	// LargeSnapshot is the size beyond which a transfer may take hours. As many again of those are under way, so that
	// the others do not wait for them. It is far more than sockets hold.
	LargeSnapshot int64
	// SnapshotStall is how long a transfer may make no progress.
	SnapshotStall time.Duration
	// RestoreTimeout is how long a follower may take from the last byte to its answer.
	RestoreTimeout time.Duration
}

var defaults = limits{
	CallTimeout:     5 * time.Second,
	DialTimeout:     time.Second,
	DeadAfter:       3 * time.Second,
	BackoffMin:      10 * time.Millisecond,
	BackoffMax:      time.Second,
	MaxMessage:      64 << 20,
	GroupQueue:      256,
	GroupQueueBytes: 64 << 20,
	Handlers:        1024,
	GroupHandlers:   256,
	AppendBytes:     4 << 20,
	PipelineDepth:   4,
	SnapshotRate:    64 << 20,
	SnapshotSends:   2,
	LargeSnapshot:   256 << 20,
	SnapshotStall:   10 * time.Second,
	RestoreTimeout:  10 * time.Minute,
}

// config is what a Mux goes by: tests alone have other limits than defaults.
type config struct {
	Config
	limits
}

// withDefaults fills in what is not set.
func (c Config) withDefaults() Config {
	if c.ClusterID == nil {
		c.ClusterID = func() string { return "" }
	}
	if c.Disk == nil {
		c.Disk = func() uint64 { return 0 }
	}
	if c.OldestDisk == nil {
		c.OldestDisk = func(string) uint64 { return 0 }
	}
	if c.Resolve == nil {
		c.Resolve = func(string) (string, bool) { return "", false }
	}
	if c.Dial == nil {
		c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		}
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

// validate names the first field that is out of its limits.
func (c Config) validate() error {
	if c.NodeID == "" {
		return errors.New("peer config: NodeID is empty")
	}
	for name, v := range map[string]string{"NodeID": c.NodeID, "BootID": c.BootID, "Version": c.Version} {
		if len(v) > maxNameBytes {
			return fmt.Errorf("peer config: %s is %d bytes, must be at most %d", name, len(v), maxNameBytes)
		}
	}
	return nil
}
