package health

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
)

// The pauses between two checks of readiness.
const (
	// startingPause applies until the node is ready for the first time, because a start waits for that.
	startingPause = 25 * time.Millisecond
	// catchingUpPause applies while a move or a split waits for a new replica to catch up.
	catchingUpPause = 100 * time.Millisecond
	steadyPause     = time.Second
)

// RecoverAdvice ends every message about a majority that may have lost its data.
const RecoverAdvice = "If that data is lost for good, see carillon recover --help"

// Replicas is what Readiness needs to know about this node's Raft replicas.
type Replicas interface {
	MetadataFailure() string
	MetadataClosedReason() string
	// ShardProblem says what keeps the replica of a shard from doing its part, and whether it has failed for good.
	ShardProblem(shard int) (reason string, failed bool)
	// FollowsLeader reports whether a node leads any shard that is open here.
	FollowsLeader(node string) bool
	CheckCaughtUp(ctx context.Context)
	StoodStill() bool
	AnyJoining() bool
	Diverged() string
}

// Fence is what this package needs of *fence.Fence.
type Fence interface {
	SecondCluster() string
	DataDirProblem() string
}

// Membership is what Readiness needs of *membership.Manager.
type Membership interface {
	NotJoined() error
	AddressPending() error
}

// Metadata is what Readiness needs of *metadata.Store.
type Metadata interface {
	State() *metadata.State
	Replica() *metadata.Replica
	RequireLevel(level uint32) error
}

// Liveness is what Readiness needs of *liveness.View.
type Liveness interface {
	StoredPeers() []string
	Undialable() []string
}

// Clock is what this package needs of *clocksync.Clock.
type Clock interface {
	Problem() (reason string, skewed bool)
}

// ReadinessDeps are what Readiness needs from the rest of the node.
type ReadinessDeps struct {
	Metadata   Metadata
	Replicas   Replicas
	Fence      Fence
	Membership Membership
	Liveness   Liveness
	Clock      Clock
	Gossiping  func() map[string]gossip.Peer
	// IsLost reports whether this node has lost the data of a Raft group and does not have it back yet.
	IsLost func(group uint32) bool
	// AwaitsTokens reports whether calls need a token and the cluster's tokens are not loaded yet.
	AwaitsTokens func() bool
	Stopping     func() bool
	// OnChange is called by Run whenever the node becomes ready or ceases to be.
	OnChange func(ready bool)
	// OnFirstReady is called once, after the first OnChange.
	OnFirstReady func()
	Logger       *slog.Logger
}

// Readiness decides whether a node should get the calls of clients.
type Readiness struct {
	node string        // set before sharing
	deps ReadinessDeps // set before sharing
}

// NewReadiness returns the Readiness of a node.
func NewReadiness(node string, deps ReadinessDeps) *Readiness {
	return &Readiness{node: node, deps: deps}
}

// Run lets the replicas check whether they have caught up, and announces each change of readiness, until ctx ends.
func (r *Readiness) Run(ctx context.Context) error {
	wasReady, everReady := false, false
	for ctx.Err() == nil {
		r.deps.Replicas.CheckCaughtUp(ctx)
		reason := r.Check()
		ready := reason == nil
		if ready != wasReady {
			wasReady = ready
			r.deps.OnChange(ready)
			if ready && !everReady {
				everReady = true
				r.deps.OnFirstReady()
			}
			attrs := []any{"ready", ready}
			if !ready {
				attrs = append(attrs, "reason", reason)
			}
			r.deps.Logger.Info("readiness changed", attrs...)
		}
		loop.Sleep(ctx, r.pause(everReady))
	}
	return nil
}

func (r *Readiness) pause(everReady bool) time.Duration {
	state := r.deps.Metadata.State()
	switch {
	case !everReady:
		return startingPause
	case state.ShardCount() < state.SplitTo || r.deps.Replicas.AnyJoining():
		return catchingUpPause
	}
	return steadyPause
}

// Check says why the node is not ready. It returns nil if the node follows the metadata group and has caught up with the
// leaders of its shards. Of several reasons it gives the most basic one.
func (r *Readiness) Check() error {
	if r.deps.Stopping() {
		return errors.New("stopping")
	}
	if problem := r.deps.Fence.SecondCluster(); problem != "" {
		return errors.New(problem)
	}
	if problem := r.deps.Fence.DataDirProblem(); problem != "" {
		return errors.New(problem)
	}
	state := r.deps.Metadata.State()
	if err := r.checkMetadataGroup(state); err != nil {
		return err
	}
	if r.deps.AwaitsTokens() {
		levelTooLow := r.deps.Metadata.RequireLevel(metadata.UpdatesLevel)
		return errors.Join(errors.New("the tokens of the cluster are not known yet"), levelTooLow)
	}
	if r.deps.Replicas.StoodStill() {
		return errors.New("the process was paused and has not checked its replicas since")
	}
	if reason, skewed := r.deps.Clock.Problem(); skewed {
		return errors.New(reason)
	}
	if _, isMember := state.Members[r.node]; !isMember {
		return errors.New("the metadata group does not list this node yet")
	}
	if err := r.deps.Membership.AddressPending(); err != nil {
		return err
	}
	return r.checkShards(state)
}

func (r *Readiness) checkMetadataGroup(state *metadata.State) error {
	if failure := r.deps.Replicas.MetadataFailure(); failure != "" {
		return errors.New("the metadata replica has failed: " + failure)
	}
	metadataReplica := r.deps.Metadata.Replica()
	if metadataReplica == nil {
		if reason := r.deps.Replicas.MetadataClosedReason(); reason != nodereport.NotOpen {
			return errors.New("the metadata replica " + reason)
		}
		return r.deps.Membership.NotJoined()
	}
	switch {
	case !state.Formed():
		return errors.New("the state of the metadata group is not known yet" + r.emptyMajorityHint())
	case metadataReplica.Leader() == "":
		return errors.New("the metadata group has no leader" + r.emptyMajorityHint())
	case r.deps.IsLost(metadata.Group):
		return errors.New("the metadata replica " + nodereport.NotRestored)
	}
	return nil
}

func (r *Readiness) checkShards(state *metadata.State) error {
	for _, shard := range state.ShardsOf(r.node) {
		// Nothing relies on a replica that is being moved, or on a shard that a split has not finished.
		if state.Moves[shard].Has(r.node) || shard >= state.ShardCount() {
			continue
		}
		reason, failed := r.deps.Replicas.ShardProblem(shard)
		if failed {
			return fmt.Errorf("shard %d has failed: %s", shard, reason)
		}
		if reason != "" {
			return fmt.Errorf("shard %d %s", shard, reason)
		}
	}
	return nil
}

// emptyMajorityHint explains why the metadata group has no leader, if at least half of the members run without their
// data. It takes the members from node.json, because a group without a leader tells nothing.
func (r *Readiness) emptyMajorityHint() string {
	gossiping := r.deps.Gossiping()
	others := r.deps.Liveness.StoredPeers()
	var empty []string
	for _, node := range others {
		if peer, seen := gossiping[node]; seen && peer.Cluster == "" {
			empty = append(empty, node)
		}
	}
	if 2*len(empty) <= len(others) {
		return ""
	}
	return fmt.Sprintf(": %s came back without data, so no majority is left. %s", strings.Join(empty, ", "), RecoverAdvice)
}

// Remark continues the answer of /readyz with what an operator should know about a node that is ready. During a restore
// the node stays ready, so that a load balancer passes on the command that ends the restore.
func (r *Readiness) Remark() string {
	remark := r.deps.Replicas.Diverged()
	if phase := r.deps.Metadata.State().Restore.Phase; phase != 0 {
		remark += "; writes are refused and nothing fires: " + phase.String()
	}
	return remark
}

// Partitioned reports whether timers may be due that this node cannot deliver, so that its workers should try another.
func (r *Readiness) Partitioned() bool {
	metadataReplica := r.deps.Metadata.Replica()
	if metadataReplica == nil || metadataReplica.Leader() == "" {
		return true
	}
	// The due timers of a shard cannot be fetched from a leader that cannot be dialed.
	missesLeader := slices.ContainsFunc(r.deps.Liveness.Undialable(), r.deps.Replicas.FollowsLeader)
	return missesLeader || r.deps.Fence.SecondCluster() != ""
}
