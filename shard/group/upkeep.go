package group

import (
	"context"
	"path/filepath"
	"time"

	"github.com/carillon-timers/carillon/shard/disk"
)

// The state replaces its files as it compacts them, and the snapshots keep the old ones on the disk. That takes no
// entries, so the growth of the log does not tell. The number of links to each file does.

const (
	// upkeepEvery is how often a group looks for what it need not keep any more.
	upkeepEvery = 30 * time.Second
	// Files that the state has dropped may take one part in staleParts of the attached bytes.
	staleParts = 8
)

// attachment is about the files of the last snapshot that was taken or restored.
type attachment struct {
	bytes int64
	// copied of them were never shared with the state. The next snapshot has as many.
	copied int64
}

// attachmentOf is called while the state has just those files which the snapshot in a directory has.
func attachmentOf(fsys disk.FS, snapshotDir string, files fileList) attachment {
	a := attachment{bytes: files.bytes()}
	for _, file := range files {
		if _, links := linksOf(fsys, snapshotDir, file); links == 1 {
			a.copied += file.Size
		}
	}
	return a
}

// linksOf is disk.Identify for an attached file. It counts no links if the file is being removed, or damaged: Open tells.
func linksOf(fsys disk.FS, snapshotDir string, file attachedFile) (inode any, links int) {
	info, err := fsys.Stat(filepath.Join(snapshotDir, attachedDir, file.Name))
	if err != nil {
		return nil, 0
	}
	return disk.Identify(info)
}

func (n *snapshots) attachedBytes() int64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.attached.bytes
}

// upkeep cuts the log that was retained for a follower which has caught up since, and lets go of stale files.
func (n *snapshots) upkeep(ctx context.Context) {
	if n.attachedBytes() > 0 && n.r.retention.isHolding() {
		n.trimLog(ctx)
	}
	n.dropStale()
}

// dropStale removes the older snapshots if they alone keep much on the disk, and asks for a new one if the newest does.
func (n *snapshots) dropStale() {
	newest, older := n.staleBytes()
	attached := n.attachedBytes()
	limit := max(attached/staleParts, worthFreeing)
	if attached == 0 {
		limit = 0 // the state has given up its files, so that the last of them go too
	} else if newest > limit {
		n.r.RequestSnapshot()
	}
	if files, ok := n.r.stores.Snapshots.(*snapshotFiles); ok && older > limit {
		if err := files.keepNewest(); err != nil {
			n.r.log.Warn("failed to remove old snapshots", "error", err)
		}
	}
}

// staleBytes is what becomes free if the newest snapshot is replaced, and if the older ones are removed.
func (n *snapshots) staleBytes() (newest, older int64) {
	files, ok := n.r.stores.Snapshots.(*snapshotFiles)
	if !ok {
		return 0, 0
	}
	newest, older = files.unsharedBytes()
	n.mu.Lock()
	defer n.mu.Unlock()
	return max(0, newest-n.attached.copied), older
}

// unsharedBytes adds up the attached files to which only snapshots have links: those of the newest snapshot, and the
// others. A snapshot that is being sent counts as somebody else, since it stays. What cannot be read counts nothing.
func (s *snapshotFiles) unsharedBytes() (newest, older int64) {
	type seen struct {
		links    int
		inNewest bool
	}
	inodes := map[any]seen{}
	all, _ := s.all()
	for i, snapshot := range all {
		s.mu.Lock()
		stays := s.readers[snapshot.ID] > 0
		s.mu.Unlock()
		if stays {
			continue
		}
		snapshotDir := filepath.Join(s.dir, snapshot.ID)
		files, _ := readList(s.fsys, snapshotDir)
		for _, file := range files {
			inode, links := linksOf(s.fsys, snapshotDir, file)
			if links == 0 {
				continue
			}
			before := inodes[inode]
			now := seen{links: before.links + 1, inNewest: before.inNewest || i == 0}
			inodes[inode] = now
			switch {
			case now.links != links:
			case now.inNewest:
				newest += file.Size
			default:
				older += file.Size
			}
		}
	}
	return newest, older
}
