package clusterview

import (
	"fmt"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

// replacementPolicy says after what time dead nodes are replaced. It is empty if they never are.
func replacementPolicy(s client.ClusterStatus) string {
	if s.ReplaceDeadAfter == 0 {
		return ""
	}
	return "are replaced after " + render.Duration(s.ReplaceDeadAfter)
}

func printDeadNodes(s *conn.Session, dead []client.DeadNode) error {
	if len(dead) == 0 || s.Format == render.FormatJSON {
		return nil
	}
	fmt.Fprintln(s.Out, "\nDead nodes:")
	return render.List(s.Out, s.Format, dead, []string{"NODE", "REPLACEMENT"}, func(d client.DeadNode) []any {
		return []any{d.Node, d.Reason}
	})
}
