package clustercmd

import (
	"context"
	"errors"
	"fmt"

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
	return conn.ClusterCommand(cmd, func(ctx context.Context, s *conn.Session, _ []string) error { return finalize(ctx, s) })
}

func finalize(ctx context.Context, s *conn.Session) error {
	before, err := s.Status(ctx)
	if err != nil {
		return err
	}
	_, err = s.Finalize(ctx)
	if _, isOlder := errors.AsType[*client.NotSupportedError](err); isOlder {
		return fmt.Errorf("%w: upgrade all nodes first", &client.NotSupportedError{Field: "finalize"})
	}
	if err != nil {
		return err
	}
	after, err := s.Status(ctx)
	if err != nil {
		return err
	}
	if after.Level > before.Level {
		s.Notef("The upgrade is finalized: the feature level has risen from %d to %d.", before.Level, after.Level)
	} else {
		s.Notef("The upgrade was already finalized.")
	}
	return clusterview.PrintStatus(s, after)
}
