package overview

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// Config describes the node that shows the views.
type Config struct {
	Node        string
	Version     string
	ClusterName string
	// KnownLevel is the highest feature level that this version knows.
	KnownLevel uint32
}

// Metadata is what a Viewer needs of *metadata.Store.
type Metadata interface {
	State() *metadata.State
	Replica() *metadata.Replica
}

// Reports is what a Viewer needs of *nodereport.Collector.
type Reports interface {
	Gather(ctx context.Context, state *metadata.State) nodereport.Reports
}

// Liveness is what a Viewer needs of *liveness.View.
type Liveness interface {
	RunsAsMember(node string) bool
	RunsEmpty(node string) bool
	DownMembers(state *metadata.State) []string
	MembersBelow(state *metadata.State, level uint32) []string
}

// Gossip is what a Viewer needs of *gossip.Gossip.
type Gossip interface {
	Find(node string) (gossip.Peer, bool)
	Absence(member metadata.Member) time.Duration
}

// Fence is what a Viewer needs of *fence.Fence.
type Fence interface {
	SecondCluster() string
	NotDurable() error
	// DataGone lists the running nodes whose data directory was deleted.
	DataGone() []string
}

// Rebalancer tells where replicas are going, and what they survive where they are.
type Rebalancer interface {
	Moves(state *metadata.State, reports nodereport.Reports) []*carillonv1.Move
	// ExpectedHosts lists the nodes that will have replicas when all moves are done.
	ExpectedHosts(state *metadata.State) []string
	Survival(state *metadata.State, reports nodereport.Reports, dataGone []string) *carillonv1.Survival
}

// Deps are what a Viewer needs from the rest of the node.
type Deps struct {
	Peers      *peerrpc.Peers
	Reports    Reports
	Metadata   Metadata
	Liveness   Liveness
	Gossip     Gossip
	Fence      Fence
	Rebalancer Rebalancer
	// CheckReady says why this node is not ready.
	CheckReady func() error
	// Recovering reports whether this node takes part in a recovery from a lost majority that has not finished.
	Recovering func() bool
	// Backups describes the scheduled backups. It returns nil if there are none.
	Backups func() *carillonv1.BackupStatus
	Now     func() time.Time
}

// Viewer builds the views of the cluster.
type Viewer struct {
	config Config // set before sharing
	deps   Deps   // set before sharing
}

// New returns a Viewer.
func New(config Config, deps Deps) *Viewer { return &Viewer{config: config, deps: deps} }

// Members lists the members, each with its problems.
func (v *Viewer) Members(ctx context.Context) (*carillonv1.MembersResponse, error) {
	state := v.deps.Metadata.State()
	if !state.Formed() {
		return nil, v.notFormed()
	}
	reports := v.deps.Reports.Gather(ctx, state)
	shardsLed := map[string]int32{}
	for _, leader := range nodereport.Leaders(state.ShardCount(), reports) {
		shardsLed[leader.Node]++
	}
	problems := map[string][]*problem{}
	for _, p := range append(v.reportedProblems(state, reports), v.gossipProblems(state, reports)...) {
		problems[p.Node] = append(problems[p.Node], p)
	}
	response := &carillonv1.MembersResponse{MapVersion: int64(state.Version), Shards: int32(state.Layout().Doubled())}
	for _, id := range state.MemberIDs() {
		member := state.Members[id]
		if running, found := v.deps.Gossip.Find(id); found { // after a restart, gossip has the new addresses first
			member = running.Member
		}
		response.Members = append(response.Members, &carillonv1.Member{
			Id:             id,
			ClientAddr:     member.Client,
			PeerAddr:       member.Peer,
			GossipAddr:     member.Gossip,
			HttpAddr:       member.HTTP,
			Version:        member.Version,
			BootId:         member.Boot,
			Alive:          v.deps.Liveness.RunsAsMember(id),
			Leads:          shardsLed[id],
			Replicas:       int32(len(state.ShardsOf(id))),
			DirectoryVoter: state.Members[id].Voter,
			Troubles:       problems[id],
			Drained:        state.Departures[id] != metadata.Staying,
			FailureDomain:  member.FailureDomain,
			Storage:        storageOf(reports[id]),
		})
	}
	return response, nil
}

// Shards lists the shards. One whose leader has not reported is shown without a leader, and with zeros.
func (v *Viewer) Shards(ctx context.Context) (*carillonv1.ShardsResponse, error) {
	state := v.deps.Metadata.State()
	if !state.Formed() {
		return nil, v.notFormed()
	}
	reports := v.deps.Reports.Gather(ctx, state)
	problems := map[int][]*problem{}
	for _, p := range v.reportedProblems(state, reports) {
		problems[int(p.Shard)] = append(problems[int(p.Shard)], p)
	}
	response := &carillonv1.ShardsResponse{MapVersion: int64(state.Version)}
	for id, leader := range nodereport.Leaders(state.ShardCount(), reports) {
		response.Shards = append(response.Shards, &carillonv1.Shard{
			Id:           int32(id),
			Leader:       leader.Node,
			Replicas:     state.ReplicasOf(id),
			Troubles:     problems[id],
			Epoch:        int64(leader.Replica.GetEpoch()),
			Pending:      leader.Replica.GetPending(),
			Overdue:      leader.Replica.GetOverdue(),
			AppliedIndex: int64(leader.Replica.GetApplied()),
			Firing:       leader.Replica.GetFiring(),
		})
	}
	return response, nil
}

// Vitals collects the vitals of all members.
func (v *Viewer) Vitals(ctx context.Context) (*carillonv1.VitalsResponse, error) {
	return v.SetLogLevel(ctx, &carillonv1.SetLogLevelRequest{}) // the same peer method, without a level
}

// SetLogLevel sets the log level of one member or of all, and returns their vitals.
func (v *Viewer) SetLogLevel(ctx context.Context, request *carillonv1.SetLogLevelRequest) (*carillonv1.VitalsResponse, error) {
	nodes := v.deps.Metadata.State().MemberIDs()
	if len(nodes) == 0 {
		nodes = []string{v.config.Node}
	}
	if request.Node != "" {
		if !slices.Contains(nodes, request.Node) {
			return nil, apierr.Invalid("node", fmt.Sprintf("%.64q", request.Node), "one of "+strings.Join(nodes, ", "))
		}
		nodes = []string{request.Node}
	}
	ctx, cancel := context.WithTimeout(ctx, nodereport.Timeout)
	defer cancel()
	answers, errs := peerrpc.Vitals.CallAll(ctx, v.deps.Peers, nodes, request)
	response := &carillonv1.VitalsResponse{Silent: stringset.Keys(errs)}
	for _, node := range stringset.Keys(answers) {
		response.Nodes = append(response.Nodes, answers[node])
	}
	return response, nil
}

// notFormed is metadata.ErrNotReady with the reason why this node knows no cluster.
func (v *Viewer) notFormed() error {
	if reason := v.deps.CheckReady(); reason != nil {
		return fmt.Errorf("%w: %s", metadata.ErrNotReady, reason.Error())
	}
	return metadata.ErrNotReady
}
