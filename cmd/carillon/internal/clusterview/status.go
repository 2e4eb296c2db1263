package clusterview

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

// PrintProblems prints the unhealthy replicas below a table, if there are any. Shards with the same node and reason share
// a line. In JSON it prints nothing, because each object lists its own problems.
func PrintProblems(out io.Writer, format render.Format, problems []client.ReplicaTrouble) error {
	if len(problems) == 0 || format == render.FormatJSON {
		return nil
	}
	slices.SortFunc(problems, func(a, b client.ReplicaTrouble) int {
		return cmp.Or(strings.Compare(a.Node, b.Node), strings.Compare(a.Reason, b.Reason), a.Shard-b.Shard)
	})
	var rows [][]string
	var shards []int
	for i, p := range problems {
		shards = append(shards, p.Shard)
		if i+1 < len(problems) && problems[i+1].Node == p.Node && problems[i+1].Reason == p.Reason {
			continue
		}
		rows = append(rows, []string{
			render.Safe(p.Node),
			shardRanges(shards),
			render.YesNo(p.Failed),
			render.Safe(p.Reason),
		})
		shards = nil
	}
	title := "\nProblems:"
	if slices.ContainsFunc(problems, func(p client.ReplicaTrouble) bool { return p.Failed }) {
		title = "\nProblems; a failed replica stays closed until an operator repairs it:"
	}
	fmt.Fprintln(out, title)
	return render.Table(out, []string{"NODE", "SHARDS", "FAILED", "REASON"}, rows)
}

// metadataGroup is the shard number with which the contract names the metadata group. A lower number means a whole node.
const metadataGroup = -1

// shardRanges abbreviates sorted shard numbers, as in "directory,0-3,7".
func shardRanges(shards []int) string {
	var parts []string
	first := 0 // the index at which the current range begins
	for i, shard := range shards {
		switch {
		case shard < metadataGroup:
			parts = append(parts, "-")
		case shard == metadataGroup:
			parts = append(parts, "directory")
		case i+1 < len(shards) && shards[i+1] == shard+1:
			continue
		case first < i:
			parts = append(parts, fmt.Sprintf("%d-%d", shards[first], shard))
		default:
			parts = append(parts, fmt.Sprint(shard))
		}
		first = i + 1
	}
	return strings.Join(parts, ",")
}

// replicaSummary says how many replicas are in sync, and how long the others will take if that is known.
func replicaSummary(s client.ClusterStatus) string {
	inSync := fmt.Sprintf("%d of %d replicas in sync", s.CopiesWhole, s.Copies)
	switch {
	case s.Copies == 0: // an older server does not report it
		return "-"
	case s.CopiesWhole == s.Copies && s.Copies < 3*s.Shards:
		return fmt.Sprintf("in sync, but only %d of each timer: no node may fail", s.Copies/s.Shards)
	case s.CopiesWhole == s.Copies:
		return "healthy"
	case s.RestoringLeft == 0:
		return inSync
	case s.RestoringLeft < time.Minute:
		return fmt.Sprintf("%s, %d s left", inSync, int(s.RestoringLeft.Seconds())+1)
	}
	return fmt.Sprintf("%s, %d min left", inSync, int(s.RestoringLeft.Minutes()+0.5))
}

// survivalSummary says which failures the cluster survives, or why not. An older server does not report it.
func survivalSummary(s client.Survival) string {
	if s.Reason != "" {
		return render.Safe(s.Summary + ": " + s.Reason)
	}
	return render.Safe(cmp.Or(s.Summary, "-"))
}

// leadersCount formats a count of timers. Only leaders report counts, so a shard without one is missing from the total.
func leadersCount(s client.ClusterStatus, count int64) string {
	switch s.ShardsWithLeader {
	case 0:
		return "unknown"
	case s.Shards:
		return fmt.Sprint(count)
	}
	return fmt.Sprintf("%d on the shards with a leader; unknown on the others", count)
}

// storageSummary says how many timers the leaders have in memory and on disk. Both are empty while none is on disk.
func storageSummary(s client.ClusterStatus) (inMemory, onDisk string) {
	if s.Storage == nil || s.Storage.OnDisk == 0 {
		return "", ""
	}
	onDisk = fmt.Sprintf("%s (%s)", leadersCount(s, s.Storage.OnDisk), render.Size(s.Storage.DiskBytes))
	return leadersCount(s, s.Storage.InMemory), onDisk
}

// totalSummary is the sum of the two counts of storageSummary, and says why that is more than the pending timers.
func totalSummary(s client.ClusterStatus) string {
	if s.Storage == nil || s.Storage.OnDisk == 0 {
		return ""
	}
	total := s.Storage.InMemory + s.Storage.OnDisk
	if total <= s.Pending {
		return leadersCount(s, total)
	}
	return fmt.Sprintf("%s (%d pending, %d paused or dead)", leadersCount(s, total), s.Pending, total-s.Pending)
}

// backupSummary says where the scheduled backups go, and how old the last one is.
func backupSummary(s client.ClusterStatus) string {
	b := s.Backups
	if b == nil {
		return "not scheduled"
	}
	last := "none yet"
	if !b.Last.IsZero() {
		last = "the last " + render.Relative(b.Last.Sub(s.Now))
	}
	return fmt.Sprintf("every %s to %s; %s", render.Duration(b.Every), render.Safe(b.Destination), last)
}

// PrintStatus prints the status of a cluster, followed by its problems and moves.
func PrintStatus(s *conn.Session, status client.ClusterStatus) error {
	ready := "yes"
	if !status.Ready {
		ready = "no: " + render.Safe(cmp.Or(status.NotReady, "some shards have no leader that fires timers"))
	}
	level := fmt.Sprint(status.Level)
	if status.LevelHeld {
		level += ", held until carillon cluster finalize"
	}
	if len(status.LevelHeldBackBy) > 0 {
		level += ", held back by " + strings.Join(status.LevelHeldBackBy, ", ") + " (down, or on an older version)"
	}
	inMemory, onDisk := storageSummary(status)
	err := s.Print(status, []render.Row{
		{Name: "ready", Value: ready},
		{Name: "copies", Value: replicaSummary(status)},
		{Name: "survives", Value: survivalSummary(status.Survives)},
		{Name: "members alive", Value: fmt.Sprintf("%d of %d", status.MembersAlive, status.Members)},
		{Name: "dead nodes", Value: replacementPolicy(status)},
		{Name: "shards with a leader", Value: fmt.Sprintf("%d of %d", status.ShardsWithLeader, status.Shards)},
		{Name: "timers pending", Value: leadersCount(status, status.Pending)},
		{Name: "timers overdue", Value: leadersCount(status, status.Overdue)},
		{Name: "timers in total", Value: totalSummary(status)},
		{Name: "timers in memory", Value: inMemory},
		{Name: "timers on disk", Value: onDisk},
		{Name: "backups", Value: backupSummary(status)},
		{Name: "cluster", Value: render.Safe(strings.TrimSpace(status.ClusterName + " " + status.ClusterID))},
		{Name: "directory led by", Value: render.Safe(status.DirectoryLeader)},
		{Name: "asked node", Value: render.Safe(status.NodeID)},
		{Name: "version", Value: render.Safe(status.Version)},
		{Name: "feature level", Value: level},
		{Name: "map version", Value: fmt.Sprint(status.MapVersion)},
		{Name: "clock", Value: render.Timestamp(status.Now)},
	})
	return errors.Join(
		err,
		PrintProblems(s.Out, s.Format, status.Troubles),
		printDeadNodes(s, status.DeadNodes),
		printMoves(s, status.Moves),
	)
}

// PrintMembers prints the nodes of a cluster, followed by their problems.
func PrintMembers(s *conn.Session, members []client.Member) error {
	slices.SortFunc(members, func(a, b client.Member) int { return strings.Compare(a.ID, b.ID) })
	var problems []client.ReplicaTrouble
	for _, m := range members {
		problems = append(problems, m.Troubles...)
	}
	header := []string{
		"ID", "ALIVE", "LEADS", "REPLICAS",
		"CLIENT", "PEER", "GOSSIP", "HTTP",
		"VOTER", "VERSION", "DRAINED", "DOMAIN",
	}
	err := render.List(s.Out, s.Format, members, header, func(m client.Member) []any {
		return []any{
			m.ID, m.Alive, m.Leads, m.Replicas,
			m.ClientAddr, m.PeerAddr, m.GossipAddr, m.HTTPAddr,
			m.DirectoryVoter, m.Version, m.Drained, m.FailureDomain,
		}
	})
	return errors.Join(err, PrintProblems(s.Out, s.Format, problems))
}

// PrintShards prints the shards of a cluster, followed by their problems.
func PrintShards(s *conn.Session, shards []client.Shard) error {
	slices.SortFunc(shards, func(a, b client.Shard) int { return a.ID - b.ID })
	var problems []client.ReplicaTrouble
	for _, shard := range shards {
		problems = append(problems, shard.Troubles...)
	}
	header := []string{"SHARD", "LEADER", "FIRING", "EPOCH", "PENDING", "OVERDUE", "APPLIED", "REPLICAS"}
	err := render.List(s.Out, s.Format, shards, header, func(x client.Shard) []any {
		replicas := strings.Join(x.Replicas, " ")
		return []any{x.ID, x.Leader, x.Firing, x.Epoch, x.Pending, x.Overdue, x.AppliedIndex, replicas}
	})
	return errors.Join(err, PrintProblems(s.Out, s.Format, problems))
}
