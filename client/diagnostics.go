package client

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// Checkup has what "carillon doctor" judges.
type Checkup struct {
	Nodes []NodeCheckup
	// Silent lists the members that did not respond, or that run a version without this call.
	Silent []string
}

// NodeCheckup is how one node is set up, and how much of its resources is left.
type NodeCheckup struct {
	// Hostname is that of the node's machine or container.
	Node, Hostname string
	// NotReady says why the node is not ready; empty if it is.
	NotReady string
	// MovesStalled is for how long the node has seen moves under way without any progress.
	MovesStalled time.Duration
	// SinceScrape is the time since /metrics was last read, or since the node's start if Scraped is false.
	SinceScrape time.Duration
	Scraped     bool

	// BootstrapExpect and Timeouts are the values of these options. ClusterIDPinned is true with --cluster-id.
	BootstrapExpect int
	Timeouts        float64
	ClusterIDPinned bool

	// Exposed is true if the node listens beyond loopback.
	Exposed bool
	// TLSMode is allow, prefer or require; empty without TLS.
	TLSMode string
	// CertificateLeft is for how long the node's certificate is valid, and negative once it has expired.
	CertificateLeft           time.Duration
	CertificateExpiresSoon    bool
	AuthRequired, AcceptsJWTs bool

	// ClockOffset is how far its clock is ahead of the median of all. Beyond ClockGuard the node leads nothing.
	ClockOffset, ClockGuard time.Duration
	TestClock               bool

	// MemoryLimitBytes is 0 if it is not known. Its source is --memory-limit, cgroup, GOMEMLIMIT or machine.
	MemoryUsedBytes, MemoryLimitBytes int64
	MemoryLimitSource                 string
	// MemoryLow is true while the node refuses new timers for lack of memory.
	MemoryLow bool

	// DiskReserveBytes is the free space below which the node refuses new timers.
	DiskFreeBytes, DiskReserveBytes int64
	// VolatileFileSystem is tmpfs, ramfs or overlay if the data directory is on one of these, and otherwise empty.
	VolatileFileSystem string

	// Flushes counts the writes of log entries since the node's start. The median and the 99th percentile are of these.
	Flushes               int64
	FlushMedian, FlushP99 time.Duration
	// LeaderLease is how long a leader may stall before it stops firing.
	LeaderLease time.Duration

	// OpenFiles is 0 if the system does not tell.
	OpenFiles, OpenFilesLimit int64
	// OpenFilesLow is true if the node has refused a connection for lack of file descriptors in the last minute.
	OpenFilesLow bool

	// FarMemoryBytes is the memory that far timers take. Beyond FarBudgetBytes they move to disk; that is -1 with
	// --far-timer-memory off. FarDiskBytes is the size of the files of those on disk.
	FarMemoryBytes, FarBudgetBytes, FarDiskBytes int64
	// LoadLag is for how long a timer that is still on disk has been due.
	LoadLag time.Duration
	// LoadStalled is true if the cause of LoadLag is a lack of memory.
	LoadStalled bool
	// SpillsFailing is true if the node has lately failed to move timers to disk.
	SpillsFailing bool
	// FarDamageFound counts how often the node has found timers on disk damaged, since its start.
	FarDamageFound int64
}

// Checkup asks all nodes. It needs the role read for all namespaces.
func (c *Client) Checkup(ctx context.Context) (Checkup, error) {
	pb, err := read(ctx, c, "checkup", "", (*endpoint).Checkup, &carillonv1.CheckupRequest{})
	return Checkup{Nodes: each(pb.GetNodes(), nodeCheckupOf), Silent: pb.GetSilent()}, err
}

func nodeCheckupOf(pb *carillonv1.NodeCheckup) NodeCheckup {
	return NodeCheckup{
		Node:                   pb.Node,
		Hostname:               pb.Hostname,
		NotReady:               pb.NotReady,
		MovesStalled:           pb.MovesStalled.AsDuration(),
		SinceScrape:            pb.SinceScrape.AsDuration(),
		Scraped:                pb.Scraped,
		BootstrapExpect:        int(pb.BootstrapExpect),
		Timeouts:               pb.Timeouts,
		ClusterIDPinned:        pb.ClusterIdPinned,
		Exposed:                pb.Exposed,
		TLSMode:                pb.TlsMode,
		CertificateLeft:        pb.CertificateLeft.AsDuration(),
		CertificateExpiresSoon: pb.CertificateExpiresSoon,
		AuthRequired:           pb.AuthRequired,
		AcceptsJWTs:            pb.AcceptsJwts,
		ClockOffset:            pb.ClockOffset.AsDuration(),
		ClockGuard:             pb.ClockGuard.AsDuration(),
		TestClock:              pb.TestClock,
		MemoryUsedBytes:        pb.MemoryUsedBytes,
		MemoryLimitBytes:       pb.MemoryLimitBytes,
		MemoryLimitSource:      pb.MemoryLimitSource,
		MemoryLow:              pb.MemoryLow,
		DiskFreeBytes:          pb.DiskFreeBytes,
		DiskReserveBytes:       pb.DiskReserveBytes,
		VolatileFileSystem:     pb.VolatileFileSystem,
		Flushes:                pb.Flushes,
		FlushMedian:            pb.FlushMedian.AsDuration(),
		FlushP99:               pb.FlushP99.AsDuration(),
		LeaderLease:            pb.LeaderLease.AsDuration(),
		OpenFiles:              pb.OpenFiles,
		OpenFilesLimit:         pb.OpenFilesLimit,
		OpenFilesLow:           pb.OpenFilesLow,
		FarMemoryBytes:         pb.FarMemoryBytes,
		FarBudgetBytes:         pb.FarBudgetBytes,
		FarDiskBytes:           pb.FarDiskBytes,
		LoadLag:                pb.LoadLag.AsDuration(),
		LoadStalled:            pb.LoadStalled,
		SpillsFailing:          pb.SpillsFailing,
		FarDamageFound:         pb.FarDamageFound,
	}
}

// DiagnosticFile is one file of a node's diagnostics. If the node could not make it, Error says why.
type DiagnosticFile struct {
	Name  string
	Data  []byte
	Error string
}

// Diagnostics fetches the settings, metrics and profiles of one node, through whichever node responds. They have no
// secrets and no payloads. The node profiles its CPU for cpuProfile, which may be 0 and is at most a minute. The call
// needs the role admin, and is not retried.
func (c *Client) Diagnostics(ctx context.Context, node string, cpuProfile time.Duration) ([]DiagnosticFile, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	o := &op{aboutNode: true} // unlike Members, Status also works on a node that has no majority
	if _, err := callUnary(ctx, c, "status", o, (*endpoint).Status, &carillonv1.StatusRequest{}, nil); err != nil {
		return nil, err
	}
	stream, err := o.via.Diagnostics(ctx, &carillonv1.DiagnosticsRequest{Node: node, CpuProfile: durationpb.New(cpuProfile)})
	var files []DiagnosticFile
	for err == nil {
		var chunk *carillonv1.DiagnosticsChunk
		chunk, err = stream.Recv()
		if err != nil {
			break
		}
		if len(files) == 0 || files[len(files)-1].Name != chunk.File {
			files = append(files, DiagnosticFile{Name: chunk.File, Error: chunk.Error})
		}
		last := &files[len(files)-1]
		last.Data = append(last.Data, chunk.Data...)
	}
	if errors.Is(err, io.EOF) {
		return files, nil
	}
	return nil, streamError("diagnostics", ErrUnavailable, err)
}
