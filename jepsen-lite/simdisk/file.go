package simdisk

import (
	"io"
	"io/fs"
	"os"
	"path"
	"syscall"
	"time"
)

// file is an open file or directory. It implements disk.File.
type file struct {
	// Set before sharing.
	mount *Mount
	node  *inode
	name  string
	flag  int

	// Guarded by the disk's mutex.
	offset int64
	closed bool
}

// ifOpen makes an operation fail once the file is closed.
func (f *file) ifOpen(operation func() error) func() error {
	return func() error {
		if f.closed {
			return fs.ErrClosed
		}
		return operation()
	}
}

func (f *file) Name() string { return f.name }

func (f *file) Read(buffer []byte) (n int, err error) {
	err = f.mount.locked(f.ifOpen(func() error {
		n, err = f.read(buffer, f.offset)
		f.offset += int64(n)
		return err
	}))
	if err == nil && n == 0 && len(buffer) > 0 {
		return 0, io.EOF
	}
	return n, pathError("read", f.name, err)
}

// ReadAt also serves a dead process. Its goroutines live on, and Raft panics if it cannot read a committed entry.
func (f *file) ReadAt(buffer []byte, at int64) (n int, err error) {
	f.mount.disk.mu.Lock()
	defer f.mount.disk.mu.Unlock()
	if f.closed {
		return 0, pathError("read", f.name, fs.ErrClosed)
	}
	n, err = f.read(buffer, at)
	if err == nil && n < len(buffer) {
		return n, io.EOF
	}
	return n, pathError("read", f.name, err)
}

func (f *file) read(buffer []byte, at int64) (int, error) {
	switch {
	case at < 0:
		return 0, syscall.EINVAL
	case f.flag&os.O_WRONLY != 0:
		return 0, syscall.EBADF
	case f.node.mode.IsDir():
		return 0, syscall.EISDIR
	}
	return copy(buffer, f.node.content.cached[min(at, f.node.content.size()):]), nil
}

func (f *file) Write(data []byte) (n int, err error) {
	err = f.mount.hooked(Op{Kind: Write, Path: f.name}, f.ifOpen(func() error {
		at := f.offset
		if f.flag&os.O_APPEND != 0 {
			at = f.node.content.size()
		}
		if n, err = f.write(data, at); n > 0 {
			f.offset = at + int64(n)
		}
		return err
	}))
	return n, pathError("write", f.name, err)
}

func (f *file) WriteAt(data []byte, at int64) (n int, err error) {
	if at < 0 || f.flag&os.O_APPEND != 0 {
		return 0, pathError("write", f.name, syscall.EINVAL)
	}
	err = f.mount.hooked(Op{Kind: Write, Path: f.name}, f.ifOpen(func() error {
		n, err = f.write(data, at)
		return err
	}))
	return n, pathError("write", f.name, err)
}

func (f *file) write(data []byte, at int64) (int, error) {
	if f.flag&(os.O_WRONLY|os.O_RDWR) == 0 {
		return 0, syscall.EBADF
	}
	return f.mount.disk.write(f.node, data, at)
}

// write stores as much of the data as the disk has room for.
func (d *Disk) write(node *inode, data []byte, at int64) (n int, err error) {
	before := node.content.size()
	if room := max(0, before+d.free()-at); int64(len(data)) > room {
		data, err = data[:room], syscall.ENOSPC
	}
	if len(data) == 0 {
		return 0, err
	}
	node.content.write(data, at)
	node.modified = time.Now()
	if node.links > 0 {
		d.used += node.content.size() - before
	}
	return len(data), err
}

// truncate empties a file that has a name.
func (d *Disk) truncate(node *inode) {
	d.used -= node.content.size()
	node.content.truncate()
	node.modified = time.Now()
}

func (f *file) Sync() error {
	op := Op{Kind: Sync, Path: f.name}
	if f.node.mode.IsDir() {
		op.Kind = SyncDir
	}
	failure := f.mount.askHook(op)
	err := f.mount.locked(f.ifOpen(func() error {
		if failure != nil {
			f.node.content.failFlush()
			return failure
		}
		f.mount.disk.flush(f.node)
		return nil
	}))
	return pathError("sync", f.name, err)
}

func (f *file) Stat() (fs.FileInfo, error) {
	var info fs.FileInfo
	err := f.mount.locked(f.ifOpen(func() error {
		info = f.node.info(path.Base(f.name))
		return nil
	}))
	return info, pathError("stat", f.name, err)
}

func (f *file) Close() error {
	err := f.mount.locked(f.ifOpen(func() error {
		f.closed = true
		return nil
	}))
	return pathError("close", f.name, err)
}

// fileInfo describes an inode at one instant. It implements fs.FileInfo.
type fileInfo struct {
	name     string
	id       uint64
	links    int
	size     int64
	mode     fs.FileMode
	modified time.Time
}

func (n *inode) info(name string) fileInfo {
	return fileInfo{name: name, id: n.id, links: n.links, size: n.content.size(), mode: n.mode, modified: n.modified}
}

func (i fileInfo) Name() string       { return i.name }
func (i fileInfo) Size() int64        { return i.size }
func (i fileInfo) Mode() fs.FileMode  { return i.mode }
func (i fileInfo) ModTime() time.Time { return i.modified }
func (i fileInfo) IsDir() bool        { return i.mode.IsDir() }
func (i fileInfo) Sys() any           { return i.id }
func (i fileInfo) Links() int         { return i.links }
