package snapstore

import (
	"path/filepath"

	"github.com/carillon-timers/carillon/shard/disk"
)

// attachedBytes adds up the attached files of the snapshot in a directory, and those of them that the state does not
// share. It is called while the state has just the snapshot's files.
func attachedBytes(fsys disk.FS, snapshotDir string, files fileList) (bytes, copied int64) {
	for _, file := range files {
		if _, links := linksOf(fsys, snapshotDir, file); links == 1 {
			copied += file.Size
		}
	}
	return files.bytes(), copied
}

// linksOf is disk.Identify for an attached file. It counts no links if the file is being removed, or damaged: Open tells.
func linksOf(fsys disk.FS, snapshotDir string, file attachedFile) (inode any, links int) {
	info, err := fsys.Stat(filepath.Join(snapshotDir, attachedDir, file.Name))
	if err != nil {
		return nil, 0
	}
	return disk.Identify(info)
}

// UnsharedBytes adds up the attached files to which only snapshots have links: those of the newest snapshot, and the
// others. A snapshot that is being sent counts as somebody else, since it stays. What cannot be read counts nothing.
func (s *Store) UnsharedBytes() (newest, older int64) {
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
