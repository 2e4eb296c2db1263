package nodereport

import (
	"context"
	"log/slog"
	"time"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// Timeout is how long the other nodes may take to report. A node that is late counts as silent.
const Timeout = 700 * time.Millisecond

// Reports has the reports of the members that have answered, by node ID.
type Reports = map[string]*logv1.NodeReport

// Deps are what a Collector needs from the rest of the node.
type Deps struct {
	Peers *peerrpc.Peers
	// Running reports whether a node seems to run. Others are not asked, so they cost no time-out.
	Running func(node string) bool
	Logger  *slog.Logger
}

// Collector asks members for their reports.
type Collector struct{ deps Deps }

// New returns a Collector.
func New(deps Deps) *Collector { return &Collector{deps: deps} }

// Ask asks one member, which may be this node.
func (c *Collector) Ask(ctx context.Context, node string) (*logv1.NodeReport, error) {
	return peerrpc.Report.Call(ctx, c.deps.Peers, node, peerrpc.None{})
}

// Gather asks all running members of a state, within Timeout.
func (c *Collector) Gather(ctx context.Context, state *metadata.State) Reports {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	running := stringset.Filter(state.MemberIDs(), c.deps.Running)
	reports, errs := peerrpc.Report.CallAll(ctx, c.deps.Peers, running, peerrpc.None{})
	for node, err := range errs {
		c.deps.Logger.Debug("failed to get a node's report", "node", node, "error", err)
	}
	return reports
}

// Spread reports whether all members that answer have a state, or a newer one.
func (c *Collector) Spread(ctx context.Context, state *metadata.State) bool {
	for _, report := range c.Gather(ctx, state) {
		if report.MapVersion < state.Version {
			return false
		}
	}
	return true
}
