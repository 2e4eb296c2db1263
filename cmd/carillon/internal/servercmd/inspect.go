package servercmd

import (
	"errors"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/node"
)

// NewInspectCommand returns the inspect command.
func NewInspectCommand() *cobra.Command {
	look := node.Look{}
	cmd := &cobra.Command{
		Use:   "inspect FILE",
		Short: "Print the records of a node's log or snapshot file as JSON lines",
		Long: `Print the records of a file in a node's data directory, one JSON object per line. The file can be a
log segment such as log/0000000001.seg, directory/raft.db, or the state.bin of a snapshot. Payloads
are shown in base64.

The first line of a snapshot counts its timers: "records" those in state.bin, and "cold" the far
timers on disk. These come last, with "on_disk". To read them, the command links their files into
$TMPDIR, or copies them there if that is on another file system.

The command only reads, so the node may be running. See docs/reference/file-formats.md.`,
		Example: `  carillon inspect /var/lib/carillon/log/0000000001.seg --id order-42/expire
  carillon inspect /var/lib/carillon/log/0000000001.seg --shard 3 | jq -c '[.index, .content.commands]'
  carillon inspect /var/lib/carillon/shards/3/snapshots/2-65536-1767225600000/state.bin | head -1`,
		Args: cliflag.Args("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			// A reader such as head must not kill the process, which has temporary files to remove.
			brokenPipe := make(chan os.Signal, 1)
			signal.Notify(brokenPipe, syscall.SIGPIPE)
			defer signal.Stop(brokenPipe)
			err := node.InspectContext(cmd.Context(), cmd.OutOrStdout(), args[0], look)
			if errors.Is(err, syscall.EPIPE) {
				return nil
			}
			return err
		},
	}
	cmd.Flags().IntVar(&look.Shard, "shard", -1,
		"in a log segment, show only the records of this `shard`; -1 is all shards")
	cmd.Flags().StringVar(&look.ID, "id", "", "show only the records about the timer with this `ID`")
	return cmd
}
