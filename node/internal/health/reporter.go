package health

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/replica"
	"github.com/carillon-timers/carillon/node/internal/resources"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/shard/histogram"
)

// ReporterConfig is the part of a node's report that never changes.
type ReporterConfig struct {
	Node string
	// Boot identifies this run of the process.
	Boot string
	// ZoneRelease is the release of the node's IANA time zone database.
	ZoneRelease  string
	AuthRequired bool
	JWTIssuer    string
	// TLSStep is the index of the node's TLS mode in listen.TLSModes.
	TLSStep uint32
}

// ReplicaReports is what a Reporter needs of *replica.Manager.
type ReplicaReports interface {
	FillReport(report *logv1.NodeReport)
	ProgressOf(node string) map[uint32]uint64
	Totals() replica.Totals
}

// Resources is what a Reporter needs of *resources.Guard.
type Resources interface {
	Disk() resources.Disk
	DiskProblem() string
	MemoryProblem() string
}

// MeasuredClock is a Clock that also knows how far it is ahead of the other nodes' clocks.
type MeasuredClock interface {
	Clock
	Stats() (ahead time.Duration, stepsBack uint64)
}

// ReporterDeps are what a Reporter needs from the rest of the node.
type ReporterDeps struct {
	Peers       *peerrpc.Peers
	State       func() *metadata.State
	Record      func() *datadir.Record
	Replicas    ReplicaReports
	Resources   Resources
	Clock       MeasuredClock
	CertProblem func() string
	// FarTimerProblem says why timers do not move between memory and disk in time.
	FarTimerProblem func() string
	// AddDeadNodes adds to a report what this node does about dead members.
	AddDeadNodes func(report *logv1.NodeReport)
	// Problems returns the problems for which the report has no field. Empty texts are dropped.
	Problems func() []string
	// CheckReady is Readiness.Check.
	CheckReady func() error
	// LogLevel is nil if the level cannot be changed.
	LogLevel *slog.LevelVar
	Logger   *slog.Logger
}

// Reporter answers the questions that nodes ask about this node.
type Reporter struct {
	config ReporterConfig // set before sharing
	deps   ReporterDeps   // set before sharing
}

// NewReporter returns a Reporter, and registers its peer methods.
func NewReporter(config ReporterConfig, deps ReporterDeps) *Reporter {
	r := &Reporter{config: config, deps: deps}
	peerrpc.Report.Handle(deps.Peers, r.onReport)
	peerrpc.Condition.Handle(deps.Peers, r.onCondition)
	peerrpc.Vitals.Handle(deps.Peers, r.onVitals)
	return r
}

// Report describes this node and its replicas.
func (r *Reporter) Report() *logv1.NodeReport {
	stored := r.deps.Record()
	clockProblem, _ := r.deps.Clock.Problem()
	report := &logv1.NodeReport{
		NodeId:      r.config.Node,
		BootId:      r.config.Boot,
		MapVersion:  r.deps.State().Version,
		MapFloor:    max(stored.MapVersion, stored.RulesVersion),
		ZoneRelease: r.config.ZoneRelease,
		Clock:       clockProblem,
		Disk:        r.deps.Resources.DiskProblem(),
		Memory:      r.deps.Resources.MemoryProblem(),
		Certificate: r.deps.CertProblem(),
		FarTimers:   r.deps.FarTimerProblem(),
		Auth:        r.config.AuthRequired,
		Issuer:      r.config.JWTIssuer,
		Tls:         r.config.TLSStep,
	}
	r.deps.Replicas.FillReport(report)
	r.deps.AddDeadNodes(report)
	return report
}

func (r *Reporter) onReport(_ context.Context, from peerrpc.Caller, _ peerrpc.None) (*logv1.NodeReport, error) {
	report := r.Report()
	report.Seen = r.deps.Replicas.ProgressOf(from.Node)
	return report, nil
}

func (r *Reporter) onCondition(_ context.Context, from peerrpc.Caller, _ peerrpc.None) (peerrpc.NodeCondition, error) {
	return peerrpc.NodeCondition{
		Problems: slices.DeleteFunc(r.deps.Problems(), func(problem string) bool { return problem == "" }),
		Caller:   r.deps.Record().Members[from.Node],
	}, nil
}

// onVitals returns the vitals. If the request names a log level, it sets that first.
func (r *Reporter) onVitals(
	_ context.Context, _ peerrpc.Caller, request *carillonv1.SetLogLevelRequest,
) (*carillonv1.NodeVitals, error) {
	if request.Level == "" {
		return r.vitals(), nil
	}
	if r.deps.LogLevel == nil {
		return nil, &shard.NotSupportedError{Field: "level"}
	}
	r.deps.Logger.Warn("changing the log level", "to", request.Level)
	err := r.deps.LogLevel.UnmarshalText([]byte(request.Level))
	return r.vitals(), err
}

func (r *Reporter) vitals() *carillonv1.NodeVitals {
	totals := r.deps.Replicas.Totals()
	ahead, _ := r.deps.Clock.Stats()
	vitals := &carillonv1.NodeVitals{
		Node:          r.config.Node,
		BootId:        r.config.Boot,
		ClockOffset:   durationpb.New(ahead),
		DiskFreeBytes: r.deps.Resources.Disk().FreeBytes,
		Fired:         int64(totals.Fired),
		Redelivered:   int64(totals.Redelivered),
		Writes:        int64(totals.Commands),
		Lateness:      map[int64]int64{},
	}
	for bucket, count := range totals.DispatchLateness.Counts {
		if count > 0 {
			vitals.Lateness[histogram.BucketBound(bucket)] = int64(count)
		}
	}
	if err := r.deps.CheckReady(); err != nil {
		vitals.NotReady = err.Error()
	}
	if r.deps.LogLevel != nil {
		vitals.LogLevel = strings.ToLower(r.deps.LogLevel.Level().String())
	}
	return vitals
}
