package timercmd

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

// NewWorkersCommand returns the workers command.
func NewWorkersCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "workers",
		Short: "List the connected workers",
		Long: `List the workers that are connected to any node, with one line for each of their queues. A worker
that polls, as those of Python and JavaScript do, stays listed for 30 seconds after its last call.`,
		Example: `  carillon workers
  carillon workers --queue mail`,
		Args: cliflag.Args(),
	}
	queue := cmd.Flags().String("queue", "", "list only the workers of this `queue`")
	return conn.TimerCommand(cmd, func(ctx context.Context, s *conn.Session, _ []string) error {
		list, err := s.ListWorkers(ctx, *queue)
		if err != nil {
			return err
		}
		if list.More {
			defer s.Notef("There are more workers. Choose a queue with --queue.")
		}
		if len(list.Silent) > 0 {
			defer s.Notef("No response from %s, so workers may be missing.", strings.Join(list.Silent, ", "))
		}
		return printWorkers(s, list.Workers)
	})
}

func printWorkers(s *conn.Session, workers []client.ConnectedWorker) error {
	ago := func(t time.Time) string {
		age := time.Since(t).Truncate(time.Second) // real time, also beside a test clock
		switch {
		case t.IsZero():
			return ""
		case age <= 0:
			return "now"
		}
		return render.Relative(-age)
	}
	header := []string{"QUEUE", "WORKER", "ADDRESS", "NODES", "CONNECTED", "LAST SEEN", "DELIVERIES", "LAST DELIVERY"}
	return render.List(s.Out, s.Format, workers, header, func(w client.ConnectedWorker) []any {
		return []any{
			w.Queue,
			w.Name,
			w.Address,
			strings.Join(w.Nodes, ","),
			ago(w.Since),
			ago(w.LastSeen),
			render.Thousands(w.Deliveries),
			ago(w.LastDelivery),
		}
	})
}
