package doctorcmd

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
	"github.com/carillon-timers/carillon/node/archive"
)

// recentBackup is how long the backup of another cluster is worth a note.
const recentBackup = 24 * time.Hour

func checkBackups(f *facts, o *outcome) string {
	const docs = "docs/operations/backup.md#if-scheduled-backups-fail"
	for _, trouble := range f.status.Troubles {
		if isAboutBackups(trouble) {
			o.add(finding{
				Severity: warning,
				Problem:  trouble.Reason,
				Remedy:   "Repair the destination, or bring back the nodes that are down. Meanwhile run carillon backup by hand.",
				Docs:     docs,
			}, trouble.Node)
		}
	}
	backups := f.status.Backups
	if backups == nil {
		o.add(finding{
			Severity: warning,
			Problem:  "takes no scheduled backups",
			Remedy:   "Start all nodes with --backup-to. If a job of your own runs carillon backup, use --skip backups.",
			Docs:     "docs/operations/backup.md#schedule-backups",
		}, f.status.NodeID)
		return ""
	}
	noteOtherClusters(f, o)
	age := max(0, f.status.Now.Sub(backups.Last))
	newest := fmt.Sprintf("the newest backup is %s old; one is due every %s", roughly(age), render.Duration(backups.Every))
	overdue := finding{
		Severity: critical,
		Problem:  newest,
		Remedy:   "Read why in carillon cluster status, and repair that. Meanwhile run carillon backup by hand.",
		Docs:     docs,
	}
	switch {
	case backups.Last.IsZero():
		overdue.Severity = warning
		overdue.Problem = "there is no complete backup yet in " + backups.Destination
		o.add(overdue)
	case age > 2*backups.Every:
		o.add(overdue)
	}
	return newest
}

// isAboutBackups recognizes the problems of a node's backup schedule, which have no topic.
func isAboutBackups(trouble client.ReplicaTrouble) bool {
	return strings.HasPrefix(trouble.Reason, "its last scheduled backup") ||
		strings.HasPrefix(trouble.Reason, "it cannot read the destination of its backups")
}

// noteOtherClusters points to a total loss that the nodes have hidden by forming a new cluster. It is only a note, because
// clusters may share a destination, and a cluster does not record which backups were merged into it.
func noteOtherClusters(f *facts, o *outcome) {
	isOwn := func(b archive.Backup) bool { return b.ClusterID == f.status.ClusterID }
	if !slices.ContainsFunc(f.storedBackups, isOwn) {
		return // the path means another directory on this machine
	}
	var noted []string
	for _, b := range f.storedBackups {
		age := max(0, f.status.Now.Sub(b.Taken))
		if isOwn(b) || age > recentBackup || slices.Contains(noted, b.ClusterID) {
			continue
		}
		noted = append(noted, b.ClusterID)
		o.add(finding{
			Severity: note,
			Problem:  fmt.Sprintf("the destination also holds backups of the cluster %s; the newest is %s old", b.ClusterID, roughly(age)),
			Remedy:   "If that cluster was lost and this one has taken its place, merge that backup, unless you have done so.",
			Docs:     "docs/operations/backup.md#recover-from-a-total-loss",
		})
	}
}
