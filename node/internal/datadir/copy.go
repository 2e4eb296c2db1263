package datadir

import "os"

// A copied or restored data directory may have forgotten votes and log entries, yet its content looks right. The lock
// file gives it away: it is made with the directory and never written, so the lock file of a copy has another birth
// time, and usually another inode.

// fileIdentity tells a file from its copies.
type fileIdentity struct {
	Inode uint64 `json:"inode,omitempty"`
	// Born is the birth time in Unix nanoseconds. It is 0 where the file system does not keep one.
	Born int64 `json:"born,omitempty"`
	// Changed is the last change of the file's attributes, in Unix nanoseconds.
	Changed int64 `json:"changed,omitempty"`
}

// sameAs compares with the recorded identity. Without birth times one of the other two fields is enough: not every
// file system keeps inodes stable, and a change of owner is not a copy.
func (f *fileIdentity) sameAs(recorded *fileIdentity) bool {
	switch {
	case f == nil || recorded == nil:
		return true // nothing is known
	case f.Born != 0 && recorded.Born != 0:
		return f.Born == recorded.Born
	}
	return f.Inode == recorded.Inode || f.Changed == recorded.Changed
}

// identifyLock returns nil if the file system does not tell. A simulated one numbers its files.
func (d *Dir) identifyLock() *fileIdentity {
	if ofSystem, ok := d.lock.(*os.File); ok {
		return identify(ofSystem)
	}
	if info, err := d.lock.Stat(); err == nil {
		if number, ok := info.Sys().(uint64); ok {
			return &fileIdentity{Inode: number, Born: int64(number)}
		}
	}
	return nil
}

// detectCopy marks all replicas as possibly stale if the lock file is not the recorded one, and records the present
// one. It reports whether the system can identify files.
func (d *Dir) detectCopy(record *Record) (identified bool) {
	found := d.identifyLock()
	if !found.sameAs(record.LockFile) {
		record.PossiblyStale = nil
		for _, group := range record.OpenedGroups() {
			record.markPossiblyStale(group)
		}
	}
	// A tool that syncs an older copy over this directory skips files that look unchanged. It must not skip this one.
	if _, ofSystem := d.lock.(*os.File); ofSystem && found != nil {
		touch(d.lock.Name())
	}
	record.LockFile = d.identifyLock()
	return found != nil
}
