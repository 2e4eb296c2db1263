package datadir

import (
	"fmt"
	"path/filepath"
	"strconv"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/shard/disk"
	"github.com/carillon-timers/carillon/shard/segment"
)

// The names in a data directory.
const (
	RecordFile  = "node.json"
	MetadataDir = "directory"
	ShardsDir   = "shards"
	SegmentsDir = "log"
	// BoltFile holds the log and the votes of one group, in that group's directory. Package group chooses the name.
	BoltFile = "raft.db"
	// ErasedFile says when the last complete erasure of deleted payloads began.
	ErasedFile = "erased"
	lockFile   = "lock"
)

// GroupName is a Raft group's name in the output of inspect and recover.
func GroupName(group uint32) string {
	if group == metadata.Group {
		return "directory"
	}
	return fmt.Sprintf("shard %d", group)
}

// GroupDirName is the directory of a Raft group, relative to the data directory.
func GroupDirName(group uint32) string {
	if group == metadata.Group {
		return MetadataDir
	}
	return filepath.Join(ShardsDir, strconv.Itoa(int(group)))
}

// Path returns the path that was given to Open.
func (d *Dir) Path() string { return d.path }

// FS returns the file system that was given to Open.
func (d *Dir) FS() disk.FS { return d.fsys }

// GroupDir returns the path of a Raft group's directory.
func (d *Dir) GroupDir(group uint32) string { return filepath.Join(d.path, GroupDirName(group)) }

// LogFile returns a file that must exist if the group's replica was ever opened.
func (d *Dir) LogFile(group uint32) string {
	if d.Record().LogStoreOf(group) == LogStoreSegment {
		return filepath.Join(d.segmentsPath(), segment.ManifestFile)
	}
	return filepath.Join(d.GroupDir(group), BoltFile)
}

func (d *Dir) recordPath() string { return filepath.Join(d.path, RecordFile) }

func (d *Dir) segmentsPath() string { return filepath.Join(d.path, SegmentsDir) }
