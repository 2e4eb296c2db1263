package outboxcmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
	"github.com/carillon-timers/carillon/cmd/carillon/outbox"
)

func newStatusCommand() *cobra.Command {
	return adminCommand(&cobra.Command{
		Use:     "status",
		Short:   "Show whether the rows of an outbox reach the cluster, and how many are left",
		Example: "  carillon outbox status --postgres postgres://relay@localhost/shop",
	}, printStatus)
}

func newResumeCommand() *cobra.Command {
	return adminCommand(&cobra.Command{
		Use:   "resume",
		Short: "Let the relays send to a new cluster, once its recovery is over",
		Long: `Let the relays of a database send their rows to the cluster at --addr.

Relays wait when they find another cluster than the one that they have been sending to. Run this
command once for each database, after you have merged or restored the backup. If you run it earlier,
a cancel finds no timer, and the backup then brings that timer back.`,
		Example: "  carillon outbox resume --postgres postgres://relay@localhost/shop",
	}, resume)
}

// adminAction is the work of a command that is connected to an outbox, and to the cluster with the given ID.
type adminAction func(ctx context.Context, s *conn.Session, admin *outbox.Admin, cluster string) error

// adminCommand completes a command that needs the database and the cluster.
func adminCommand(cmd *cobra.Command, action adminAction) *cobra.Command {
	postgres := cmd.Flags().String("postgres", "", "the database of the outbox is at this `URL`, as for the relay")
	cmd.Args = noArgs
	var admin *outbox.Admin
	cmd.PreRunE = func(*cobra.Command, []string) (err error) {
		if *postgres == "" {
			return exit.Missing("--postgres")
		}
		admin, err = outbox.NewAdmin(*postgres)
		if err != nil {
			return &exit.UsageError{Err: err}
		}
		return nil
	}
	return conn.ClusterCommand(cmd, func(ctx context.Context, s *conn.Session, _ []string) error {
		defer admin.Close()
		cluster, err := s.Status(ctx)
		if err != nil {
			return err
		}
		if cluster.ClusterID == "" {
			return fmt.Errorf("%w: %s", client.ErrUnavailable, cluster.NotReady)
		}
		return action(ctx, s, admin, cluster.ClusterID)
	})
}

func resume(ctx context.Context, s *conn.Session, admin *outbox.Admin, cluster string) error {
	if err := admin.Resume(ctx, cluster); err != nil {
		return err
	}
	s.Notef("The relays may send to the cluster %s. carillon outbox status shows the rows that are left.", cluster)
	return nil
}

// statusReport is the output of carillon outbox status.
type statusReport struct {
	State           string  `json:"state"`
	ClusterID       string  `json:"cluster_id"`
	RecordedCluster string  `json:"recorded_cluster_id"`
	ActiveRelay     string  `json:"active_relay"`
	Rows            int64   `json:"rows"`
	WaitingRows     int64   `json:"waiting_rows"`
	OldestSeconds   float64 `json:"oldest_row_age_seconds"`
}

func printStatus(ctx context.Context, s *conn.Session, admin *outbox.Admin, cluster string) error {
	state, err := admin.State(ctx)
	if err != nil {
		return err
	}
	report := statusReport{
		State:           "relaying",
		ClusterID:       cluster,
		RecordedCluster: state.RecordedCluster,
		ActiveRelay:     state.ActiveRelay,
		Rows:            state.Rows,
		WaitingRows:     state.Waiting,
		OldestSeconds:   state.OldestAge.Seconds(),
	}
	switch {
	case state.WaitsAt(cluster):
		report.State = "cluster changed"
		defer s.Notef("No row is sent to this cluster: %s.", outbox.ResumeHint)
	case state.ActiveRelay == "":
		report.State = "no active relay"
	}
	return s.Print(report, []render.Row{
		{Name: "state", Value: report.State},
		{Name: "cluster", Value: cluster},
		{Name: "recorded cluster", Value: render.OrDash(state.RecordedCluster)},
		{Name: "active relay", Value: render.OrDash(render.Safe(state.ActiveRelay))},
		{Name: "rows", Value: render.Thousands(state.Rows)},
		{Name: "waiting rows", Value: render.Thousands(state.Waiting)},
		{Name: "oldest row", Value: render.OrDash(render.OptionalDuration(state.OldestAge.Round(time.Millisecond)))},
	})
}
