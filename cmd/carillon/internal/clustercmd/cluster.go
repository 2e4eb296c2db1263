package clustercmd

import (
	"github.com/spf13/cobra"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/clusterview"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
)

// NewClusterCommand returns the cluster command.
func NewClusterCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cluster",
		Short: "Show the cluster's health, and change its nodes, replicas and shards",
		Long: `Show the cluster's health, and change its nodes, replicas and shards.

In the output, "directory" is the Raft group that stores the cluster's metadata, and "copies" are
replicas. See docs/operations/replace-grow-recover.md and docs/operations/troubleshooting.md.`,
		Example: `  carillon cluster status
  carillon cluster members
  carillon cluster shards -o json`,
	}
	status := &cobra.Command{
		Use:   "status",
		Short: "Show the cluster's health, as seen by the node that answers",
		Example: `  carillon cluster status
  carillon cluster status --addr 10.0.0.2:7400 -o json | jq .ready`,
		Args: cliflag.Args(),
	}
	members := &cobra.Command{
		Use:     "members",
		Short:   "List the nodes",
		Example: "  carillon cluster members",
		Args:    cliflag.Args(),
	}
	shards := &cobra.Command{
		Use:   "shards",
		Short: "List the shards with their leaders and replicas",
		Example: `  carillon cluster shards
  carillon cluster shards -o json | jq '.[].troubles[]'    # replicas that have failed, lag or are unreachable`,
		Args: cliflag.Args(),
	}
	return cliflag.Group(cmd,
		conn.ClusterCommand(status, conn.Show((*client.Client).Status, clusterview.PrintStatus)),
		conn.ClusterCommand(members, showMembers),
		conn.ClusterCommand(shards, conn.Show((*client.Client).Shards, clusterview.PrintShards)),
		newOKToStopCommand(),
		newDrainCommand(),
		newRemoveCommand(),
		newReplaceCommand(),
		newCopiesCommand(),
		newSplitCommand(),
		newFinalizeCommand(),
	)
}

var showMembers = conn.Show((*client.Client).Members, clusterview.PrintMembers)
