package membership

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard"
)

const (
	// retryEvery is how soon a step is repeated if no event comes first.
	retryEvery = 100 * time.Millisecond
	// logWaitEvery is how often an unchanged reason for waiting is logged.
	logWaitEvery = 5 * time.Second
	// registerHops are the member that was seen, the leader that it names, and one more in case that has changed.
	registerHops = 3
)

// errWait says that a step has to be repeated.
var errWait = errors.New("waiting for the cluster")

// joiner takes the node as far as opening its replica of the metadata group. One goroutine touches it.
type joiner struct {
	*Manager
	// bootstrapAt is when the node has listened for long enough to create a cluster.
	bootstrapAt  time.Time
	membersAsked int
	// addrsChecked is how many gossip addresses there were at the last check of reachability.
	addrsChecked int
	logged       string
	loggedAt     time.Time
}

func (m *Manager) joinCluster(ctx context.Context) error {
	j := &joiner{Manager: m, bootstrapAt: m.deps.Monotonic().Add(m.config.Bootstrap.Wait)}
	for ctx.Err() == nil {
		if err := j.step(ctx); !errors.Is(err, errWait) {
			return err
		}
		pause := retryEvery
		if left := j.bootstrapAt.Sub(m.deps.Monotonic()); left > 0 {
			pause = min(pause, left)
		}
		loop.Wait(ctx, pause, m.wakeJoiner)
	}
	return nil
}

// step goes on from what node.json says. It returns nil when the node has joined.
func (j *joiner) step(ctx context.Context) error {
	stored := j.deps.DataDir.Record()
	if twin, found := j.deps.Gossip.Twin(); found && twin.Disk != j.self.Disk && j.yieldsTo(twin) {
		if j.deps.Monotonic().Sub(twin.Since) > otherDiskPatience {
			return fmt.Errorf("node ID %s is in use by the process at %s, with another disk: give this node another --id",
				j.self.ID, twin.Peer)
		}
		return j.wait("waiting to see whether another process runs under this node's ID", "at", twin.Peer)
	}
	opened := stored.Metadata == datadir.PhaseOpened
	switch {
	case !opened && stored.Bootstrap != nil && stored.Bootstrap.Proposer == j.self.ID:
		return j.bootstrap(ctx)
	case opened || stored.ClusterID != "":
		return j.deps.Replicas.JoinMetadataGroup(nil)
	default:
		return j.findCluster(ctx)
	}
}

// findCluster is the step of an empty node: it joins the cluster that gossip shows, or else creates one.
func (j *joiner) findCluster(ctx context.Context) error {
	// This is read first: once it is true, what the seeds know is in the lists below.
	seedsAsked := j.deps.Gossip.SeedsAsked()
	addrs, clusters := addrsAndClusters(j.deps.Gossip.Processes())
	if len(addrs) != j.addrsChecked {
		j.addrsChecked = len(addrs)
		if err := j.deps.Checks.Reachable(addrs); err != nil {
			return err
		}
	}
	pinned := j.config.PinnedCluster
	if len(clusters) > 1 && pinned == "" {
		return j.wait("several clusters of the same name are seen: let --join lead to one, or tell them apart by --cluster",
			"clusters", clusters)
	}
	if !seedsAsked { // a seed may know a cluster
		return errWait
	}
	peers := j.deps.Gossip.Peers()
	if pinned != "" {
		maps.DeleteFunc(peers, func(_ string, p gossip.Peer) bool { return p.Cluster != pinned })
	}
	if member := nextMember(peers, j.self.ID, j.membersAsked); member != "" {
		j.membersAsked++
		return j.join(ctx, member)
	}
	if err := j.deps.Checks.Bootstrap(""); err != nil {
		return j.wait(err.Error())
	}
	mayBootstrap := j.config.Bootstrap.Expect > 0
	switch {
	case mayBootstrap && j.deps.Monotonic().Before(j.bootstrapAt):
		return errWait
	case mayBootstrap:
		return j.propose(ctx, peers)
	case len(j.config.Join) == 0:
		return j.wait("waiting for a member of a cluster: this node has neither --join nor --bootstrap-expect")
	default:
		return j.wait("waiting for a member of the cluster to be seen", "join", j.config.Join)
	}
}

// addrsAndClusters lists the distinct gossip addresses and cluster IDs of some processes, sorted.
func addrsAndClusters(processes []gossip.Peer) (addrs, clusters []string) {
	for _, p := range processes {
		addrs = append(addrs, p.Gossip)
		if p.Cluster != "" {
			clusters = append(clusters, p.Cluster)
		}
	}
	slices.Sort(addrs)
	slices.Sort(clusters)
	return slices.Compact(addrs), slices.Compact(clusters)
}

// nextMember picks the member to ask after so many attempts. It is another one each time: a member that hangs may believe
// for long that it leads, and the replica of another may not be open. It is empty if no member is seen.
func nextMember(peers map[string]gossip.Peer, self string, asked int) string {
	members := stringset.Filter(stringset.Keys(peers), func(id string) bool { return peers[id].Cluster != "" && id != self })
	if len(members) == 0 {
		return ""
	}
	return members[asked%len(members)]
}

// join asks to be admitted, and binds the data directory to the cluster.
func (j *joiner) join(ctx context.Context, member string) error {
	admitted, asked, err := j.register(ctx, member)
	if errors.Is(err, peerrpc.ErrRefused) {
		return fmt.Errorf("the cluster refuses this node: %w", err)
	}
	if err != nil {
		return j.wait("waiting to be admitted by the cluster: "+err.Error(), "asked", asked)
	}
	if err := j.deps.Checks.Shards(int(admitted.Shards)); err != nil {
		return err
	}
	if err := j.deps.DataDir.SetDiskNumber(admitted.DiskNumber); err != nil {
		return err
	}
	cluster := datadir.Cluster{ID: admitted.ClusterId, Shards: int(admitted.Shards), Level: admitted.Level}
	if err := j.deps.DataDir.JoinCluster(cluster); err != nil {
		return err
	}
	return j.deps.Replicas.JoinMetadataGroup(nil)
}

// register asks a member, and follows its redirections to the leader.
func (j *joiner) register(ctx context.Context, member string) (admitted *logv1.Registered, asked string, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	self := j.self.Proto()
	self.Level = max(self.Level, j.config.KnownLevel) // a leftover hold must not keep the node out; gossip tells of it
	for range registerHops {
		admitted, err = callByAddress(ctx, j.Manager, member, peerrpc.Register, self)
		redirect, redirected := errors.AsType[*shard.NotLeaderError](err)
		if !redirected || redirect.Leader == "" {
			break
		}
		member = redirect.Leader
	}
	return admitted, member, err
}

// wait records why the node waits, and returns errWait. A new reason is logged at once, an old one now and then.
func (j *joiner) wait(reason string, attrs ...any) error {
	j.waitingFor.Store(&reason)
	if now := j.deps.Monotonic(); reason != j.logged || now.Sub(j.loggedAt) >= logWaitEvery {
		j.logged = reason
		j.loggedAt = now
		j.deps.Logger.With("reason", reason).Info("not in a cluster yet", attrs...)
	}
	return errWait
}
