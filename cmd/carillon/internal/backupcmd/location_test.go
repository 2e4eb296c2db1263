package backupcmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/carillon-timers/carillon/node/archive"
)

func TestChoiceOfBackupsMarksTheRunningCluster(t *testing.T) {
	t.Parallel()
	all := []archive.Backup{
		{ClusterID: "new", Location: "b3"},
		{ClusterID: "old", Location: "b2"},
		{ClusterID: "old", Location: "b1"},
	}
	if _, err := newestBackup("dir", all, "new"); !strings.HasSuffix(fmt.Sprint(err), "b3 (the running cluster's own) or b2") {
		t.Errorf("got %v", err)
	}
}
