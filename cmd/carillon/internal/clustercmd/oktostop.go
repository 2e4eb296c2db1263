package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

const okToStopHelp = `Check that every shard, and the directory, keeps a majority of ready replicas if a node stops. The
exit code is 0 if they do. The command changes nothing and reserves nothing, so stop only one node
after each check. The default for NODE is this machine's host name.

--wait fails at once if the cluster has too few replicas to do without the node, even when all are
ready. See docs/operations/upgrade.md.`

const (
	// stopCheckEvery is the pause between two checks of --wait.
	stopCheckEvery = time.Second
	// metadataGroup is the shard number by which the API names that group.
	metadataGroup = -1
)

// errTooFewReplicas is a refusal that no waiting ends.
var errTooFewReplicas = errors.New("it has too few replicas to do without one")

type okToStopOptions struct {
	wait          bool
	whileResolves string
}

func newOKToStopCommand() *cobra.Command {
	var o okToStopOptions
	cmd := &cobra.Command{
		Use:   "ok-to-stop [NODE]",
		Short: "Check that a node can stop without taking a majority away",
		Long:  okToStopHelp,
		Example: `  carillon cluster ok-to-stop n2
  carillon cluster ok-to-stop n2 --wait    # then restart n2`,
		Args: cobra.MaximumNArgs(1),
	}
	cmd.Flags().BoolVar(&o.wait, "wait", false, "wait until the node can stop")
	cmd.Flags().StringVar(&o.whileResolves, "while-resolves", "",
		"give up --wait when this DNS `name` no longer exists; the Helm chart detects by it that all pods are stopping")
	return conn.LongClusterCommand(cmd, func(ctx context.Context, s *conn.Session, args []string) error {
		if len(args) > 0 {
			return o.run(ctx, s, args[0])
		}
		host, err := os.Hostname() // a pod's hook has no shell that could pass its name
		if err != nil {
			return err
		}
		return o.run(ctx, s, host)
	})
}

func (o *okToStopOptions) run(ctx context.Context, s *conn.Session, node string) error {
	if o.whileResolves != "" && !o.wait {
		return exit.Requires("--while-resolves", "--wait")
	}
	progress := s.Progress()
	for {
		cluster, err := readQuorums(ctx, s.Client)
		if err != nil {
			return err
		}
		if !slices.Contains(cluster.members, node) {
			return exit.Invalid("NODE", node, "one of "+strings.Join(cluster.members, ", "))
		}
		refusal := cluster.checkStop(node)
		if refusal == nil {
			result := map[string]any{"node": node, "ok_to_stop": true}
			return s.Print(result, []render.Row{{Name: node, Value: "can stop"}})
		}
		if !o.wait || errors.Is(refusal, errTooFewReplicas) {
			return refusal
		}
		if o.whileResolves != "" && isGone(ctx, net.DefaultResolver, o.whileResolves) {
			return fmt.Errorf("gave up waiting, because %s no longer exists: %w", o.whileResolves, refusal)
		}
		progress("waiting: %s", render.OneLine(refusal.Error()))
		select {
		case <-time.After(stopCheckEvery):
		case <-ctx.Done():
			return refusal
		}
	}
}

// isGone reports whether DNS says that a name does not exist. A DNS server that fails says no such thing.
func isGone(ctx context.Context, resolver *net.Resolver, name string) bool {
	_, err := resolver.LookupHost(ctx, name)
	failure, ok := errors.AsType[*net.DNSError](err)
	return ok && failure.IsNotFound
}

// quorums says which nodes each Raft group relies on.
type quorums struct {
	members, ready []string
	// groups are by shard number.
	groups map[int]raftGroup
}

// raftGroup lists the nodes that may be voters. Those that a move is still adding cannot be relied on.
type raftGroup struct{ voters, joining []string }

func readQuorums(ctx context.Context, c *client.Client) (quorums, error) {
	q := quorums{groups: map[int]raftGroup{}}
	members, err := c.Members(ctx)
	if err != nil {
		return q, err
	}
	var metadata raftGroup
	for _, m := range members {
		q.members = append(q.members, m.ID)
		if m.DirectoryVoter {
			metadata.voters = append(metadata.voters, m.ID)
		}
	}
	q.groups[metadataGroup] = metadata
	shards, err := c.Shards(ctx)
	if err != nil {
		return q, err
	}
	for _, shard := range shards {
		q.groups[shard.ID] = raftGroup{voters: shard.Replicas}
	}
	status, err := c.Status(ctx)
	if err != nil {
		return q, err
	}
	q.addMoves(status.Moves)
	vitals, err := c.Vitals(ctx) // last, because readiness is what changes fastest
	for _, v := range vitals.Nodes {
		if v.NotReady == "" {
			q.ready = append(q.ready, v.Node)
		}
	}
	return q, err
}

func (q quorums) addMoves(moves []client.ReplicaMove) {
	for _, move := range moves {
		if group, found := q.groups[move.Shard]; found {
			all := slices.Concat(group.voters, move.From, move.To)
			slices.Sort(all)
			q.groups[move.Shard] = raftGroup{voters: slices.Compact(all), joining: slices.Concat(group.joining, move.To)}
		}
	}
}

// checkStop names the first group that would have no majority of ready voters without the node.
func (q quorums) checkStop(node string) error {
	for _, id := range slices.Sorted(maps.Keys(q.groups)) {
		group := q.groups[id]
		if !slices.Contains(group.voters, node) {
			continue
		}
		var missing []string
		for _, other := range group.voters {
			if other != node && (!slices.Contains(q.ready, other) || slices.Contains(group.joining, other)) {
				missing = append(missing, other)
			}
		}
		if left := len(group.voters) - 1 - len(missing); 2*left > len(group.voters) {
			continue
		}
		name := fmt.Sprint("shard ", id)
		if id == metadataGroup {
			name = "the directory"
		}
		if len(group.voters) < 3 && len(group.joining) == 0 {
			return fmt.Errorf("%s would have no majority without %s: %w", name, node, errTooFewReplicas)
		}
		return fmt.Errorf("%s would have no majority without %s: down, not ready or still catching up: %s",
			name, node, strings.Join(missing, ", "))
	}
	return nil
}
