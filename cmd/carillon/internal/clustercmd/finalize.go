package clustercmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/clusterview"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
)

func newFinalizeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "finalize",
		Short: "End a held upgrade by raising the feature level; this cannot be undone",
		Long: `End an upgrade that carillon server --hold-feature-level holds. The feature level rises, the new
version's features become available, and older versions can no longer be started. Every member must
be running the new version. No node needs a restart. See docs/operations/upgrade.md.`,
		Example: "  carillon cluster finalize",
		Aliases: []string{"finalise"},
		Args:    cliflag.Args(),
	}
	return conn.ClusterCommand(cmd, func(ctx context.Context, s *conn.Session, args []string) error {
		if _, err := s.Finalize(ctx); err != nil {
			return err
		}
		return conn.Show((*client.Client).Status, clusterview.PrintStatus)(ctx, s, args)
	})
}
