package simdisk

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/carillon-timers/carillon/shard/disk"
)

// busyLoop is how many operations a dead process may try before it has to wait. Its goroutines live on, and one that
// repeats a failed read without a pause, as Raft does during a leadership transfer, would stop simulated time.
const busyLoop = 10_000

// Mount is the view that one process has of a Disk. It implements disk.FS, with the errors of package os on Linux.
type Mount struct {
	disk      *Disk        // set before sharing
	powerCuts int          // set before sharing: how many the disk had seen when the process started
	killed    bool         // guarded by disk.mu
	refused   atomic.Int64 // operations since the process has died
}

// Kill ends the process. Every later operation of the mount and its open files, except ReadAt, fails with ErrKilled and
// has no effect, also one that waits in the hook now. What the process has written stays in the page cache.
func (m *Mount) Kill() {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	m.killed = true
}

// Space implements disk.Measurer.
func (m *Mount) Space(string) (free, size int64, err error) {
	free, size = m.disk.Space()
	return free, size, nil
}

// locked runs an operation under the disk's mutex, unless the process is dead.
func (m *Mount) locked(operation func() error) (err error) {
	defer func() { // after the mutex is released
		if errors.Is(err, ErrKilled) && m.refused.Add(1)%busyLoop == 0 {
			<-time.After(time.Second)
		}
	}()
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	if m.killed || m.powerCuts != m.disk.powerCuts {
		return ErrKilled
	}
	return operation()
}

// askHook calls the disk's hook, unless the process is dead.
func (m *Mount) askHook(op Op) error {
	var hook func(Op) error
	err := m.locked(func() error {
		hook = m.disk.hook
		return nil
	})
	if hook == nil {
		return err
	}
	return hook(op)
}

// hooked is locked for an operation that the hook may delay or refuse.
func (m *Mount) hooked(op Op, operation func() error) error {
	refusal := m.askHook(op)
	return m.locked(func() error {
		if refusal != nil {
			return refusal
		}
		return operation()
	})
}

// OpenFile is like os.OpenFile. It knows the access modes, O_CREATE, O_EXCL, O_TRUNC and O_APPEND.
func (m *Mount) OpenFile(name string, flag int, mode fs.FileMode) (disk.File, error) {
	f := &file{mount: m, name: name, flag: flag}
	open := func() (err error) {
		f.node, err = m.disk.open(name, flag, mode)
		return err
	}
	var err error
	if flag&(os.O_CREATE|os.O_TRUNC) != 0 {
		err = m.hooked(Op{Kind: Create, Path: name}, open)
	} else {
		err = m.locked(open)
	}
	if err != nil {
		return nil, pathError("open", name, err)
	}
	return f, nil
}

func (d *Disk) open(name string, flag int, mode fs.FileMode) (*inode, error) {
	to, node, err := d.resolve(name)
	switch {
	case err != nil:
		return nil, err
	case node == nil && flag&os.O_CREATE == 0:
		return nil, syscall.ENOENT
	case node == nil:
		node = d.newInode(mode.Perm())
		d.link(node, to)
	case flag&os.O_CREATE != 0 && flag&os.O_EXCL != 0:
		return nil, syscall.EEXIST
	case node.mode.IsDir() && flag&(os.O_WRONLY|os.O_RDWR|os.O_CREATE|os.O_TRUNC) != 0:
		return nil, syscall.EISDIR
	case flag&os.O_TRUNC != 0:
		d.truncate(node)
	}
	return node, nil
}

// Stat is like os.Stat. Sys of the result is a uint64 that identifies the file, across renames and power cuts.
func (m *Mount) Stat(name string) (fs.FileInfo, error) {
	var info fs.FileInfo
	err := m.locked(func() error {
		node, err := m.disk.find(name)
		if err == nil {
			info = node.info(path.Base(name))
		}
		return err
	})
	return info, pathError("stat", name, err)
}

// ReadDir is like os.ReadDir.
func (m *Mount) ReadDir(name string) ([]fs.DirEntry, error) {
	var entries []fs.DirEntry
	err := m.locked(func() error {
		dir, err := m.disk.find(name)
		if err != nil {
			return err
		}
		if !dir.mode.IsDir() {
			return syscall.ENOTDIR
		}
		for _, child := range dir.sortedNames() {
			entries = append(entries, fs.FileInfoToDirEntry(dir.names[child].info(child)))
		}
		return nil
	})
	return entries, pathError("open", name, err)
}

// Mkdir is like os.Mkdir.
func (m *Mount) Mkdir(name string, mode fs.FileMode) error {
	err := m.hooked(Op{Kind: Mkdir, Path: name}, func() error {
		to, node, err := m.disk.resolve(name)
		if err != nil {
			return err
		}
		if node != nil {
			return syscall.EEXIST
		}
		m.disk.link(m.disk.newInode(fs.ModeDir|mode.Perm()), to)
		return nil
	})
	return pathError("mkdir", name, err)
}

// Rename is like os.Rename, which replaces a file but never a directory.
func (m *Mount) Rename(from, to string) error {
	err := m.hooked(Op{Kind: Rename, Path: to}, func() error {
		source, node, err := m.disk.resolve(from)
		if err != nil {
			return err
		}
		target, replaced, err := m.disk.resolve(to)
		switch {
		case err != nil:
			return err
		case node == nil:
			return syscall.ENOENT
		case replaced != nil && replaced.mode.IsDir():
			return syscall.EEXIST
		case slices.ContainsFunc(target, func(e entry) bool { return e.dir == node }):
			return syscall.EINVAL
		case replaced != nil && node.mode.IsDir():
			return syscall.ENOTDIR
		case replaced != node:
			m.disk.move(source.last(), target)
		}
		return nil
	})
	return linkError("rename", from, to, err)
}

// Link is like os.Link.
func (m *Mount) Link(from, to string) error {
	err := m.hooked(Op{Kind: Link, Path: to}, func() error {
		node, err := m.disk.find(from)
		if err != nil {
			return err
		}
		target, existing, err := m.disk.resolve(to)
		switch {
		case err != nil:
			return err
		case existing != nil:
			return syscall.EEXIST
		case node.mode.IsDir():
			return syscall.EPERM
		}
		m.disk.link(node, target)
		return nil
	})
	return linkError("link", from, to, err)
}

// Remove is like os.Remove. A file that is open stays usable.
func (m *Mount) Remove(name string) error {
	err := m.hooked(Op{Kind: Remove, Path: name}, func() error {
		from, node, err := m.disk.resolve(name)
		switch {
		case err != nil:
			return err
		case node == nil:
			return syscall.ENOENT
		case node == m.disk.root:
			return syscall.EBUSY
		case len(node.names) > 0:
			return syscall.ENOTEMPTY
		}
		m.disk.unlink(from.last())
		return nil
	})
	return pathError("remove", name, err)
}

// SyncDir flushes the names that were made, changed and removed in a directory.
func (m *Mount) SyncDir(name string) error {
	err := m.hooked(Op{Kind: SyncDir, Path: name}, func() error {
		dir, err := m.disk.find(name)
		if err == nil {
			m.disk.flush(dir)
		}
		return err
	})
	return pathError("sync", name, err)
}

func pathError(op, name string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: name, Err: err}
}

func linkError(op, from, to string, err error) error {
	if err == nil {
		return nil
	}
	return &os.LinkError{Op: op, Old: from, New: to, Err: err}
}
