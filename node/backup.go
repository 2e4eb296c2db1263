package node

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/carillon-timers/carillon/node/internal/backup"
	"github.com/carillon-timers/carillon/raftfsm"
)

// BackupInfo says what a backup has.
type BackupInfo struct {
	ClusterID string
	Taken     time.Time
	// Timers counts pending and paused timers, and dead letters.
	Timers int64
	// Tokens counts the access tokens.
	Tokens int
	// Partial is nil if the backup is complete.
	Partial *PartialBackup
}

// PartialBackup says what a backup lacks.
type PartialBackup struct {
	// LeftOut are the shards that had no leader, and Shards is how many the cluster had.
	LeftOut []int
	Shards  int
	// StaleSettings is true if the metadata group had no leader, so the settings are those that one node knew.
	StaleSettings bool
}

// ErrNewerBackup says that a backup is intact, but needs a higher feature level than this version knows.
var ErrNewerBackup = errors.New("the backup is whole, but this version cannot restore it")

// CheckBackup reads a backup to its end, and says where it is damaged. With ErrNewerBackup the info is valid.
func CheckBackup(from io.Reader) (BackupInfo, error) {
	header, err := backup.Verify(from)
	if header == nil {
		return BackupInfo{}, err
	}
	if err == nil && header.Level > raftfsm.NewestLevel {
		err = fmt.Errorf("%w: it needs feature level %d, this version knows up to %d; use a newer carillon",
			ErrNewerBackup, header.Level, raftfsm.NewestLevel)
	}
	tenancy, tenancyErr := backup.TenancyOf(header)
	info := BackupInfo{
		ClusterID: header.ClusterId,
		Taken:     time.UnixMilli(header.TakenMs),
		Timers:    int64(header.Timers),
		Tokens:    len(tenancy.Tokens),
	}
	if partial := header.Partial; partial != nil {
		info.Partial = &PartialBackup{Shards: int(partial.Shards), StaleSettings: partial.StaleSettings}
		for _, id := range partial.LeftOut {
			info.Partial.LeftOut = append(info.Partial.LeftOut, int(id))
		}
	}
	return info, cmp.Or(err, tenancyErr)
}
