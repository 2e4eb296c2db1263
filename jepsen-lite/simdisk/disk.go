// Package simdisk is a disk in memory that loses what was not flushed.
//
// A Disk is one machine's disk with its page cache, and a Mount is the view that one process has of it. Killing the
// process keeps the page cache. Cutting the power keeps what was flushed and a seeded share of the rest.
//
// The disk promises no more than disk.FS does. File.Sync flushes a file's content but not its name. SyncDir flushes the
// names in a directory, but neither the content of its files nor the directory's own name. content.go says what a power
// cut does to a file, and names.go what it does to a directory.
//
// Paths are cleaned, and a relative path starts at the root. Permissions are stored but not checked.
//
// The package starts no goroutine. Nothing waits while the disk's mutex is held, so a hook may sleep in a
// testing/synctest bubble.
package simdisk

import (
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

const defaultSize = 64 << 30

// ErrKilled is the cause of every error of a Mount whose process is dead.
var ErrKilled = errors.New("the process was killed")

// Disk is a simulated disk with its page cache. It is safe for concurrent use.
type Disk struct {
	mu sync.Mutex // guards the fields below, and all inodes, mounts and open files

	random    *rand.Rand
	root      *inode
	pending   []*change // the changes of names that are not flushed, oldest first
	size      int64
	used      int64 // the bytes of all files that have a name
	powerCuts int
	lying     bool // flushes do nothing
	hook      func(Op) error
}

// inode is a file or a directory.
type inode struct {
	id       uint64
	mode     fs.FileMode
	modified time.Time

	content content // of a file
	links   int     // how many names a file has

	names        map[string]*inode // of a directory, as processes see them
	flushedNames map[string]*inode // of a directory, on the platter
}

// Lost counts what a power cut has undone.
type Lost struct {
	Sectors int // sectors that were written
	Names   int // creations, renames and removals
}

// FileSize is a file's absolute path and its length in bytes.
type FileSize struct {
	Path string
	Size int64
}

// New returns a disk with an empty root directory. The seed decides what survives its power cuts.
func New(seed uint64) *Disk {
	d := &Disk{random: rand.New(rand.NewPCG(seed, 0)), size: defaultSize}
	d.root = d.newInode(fs.ModeDir | 0o755)
	return d
}

func (d *Disk) newInode(mode fs.FileMode) *inode {
	node := &inode{id: d.random.Uint64(), mode: mode, modified: time.Now()}
	if mode.IsDir() {
		node.names = map[string]*inode{}
		node.flushedNames = map[string]*inode{}
	}
	return node
}

// Mount returns the view of a process that starts now.
func (d *Disk) Mount() *Mount {
	d.mu.Lock()
	defer d.mu.Unlock()
	return &Mount{disk: d, powerCuts: d.powerCuts}
}

// CutPower kills all mounts and empties the page cache. Each sector and each change of a name that was not flushed
// survives with the given probability. Afterwards all that is left is durable.
func (d *Disk) CutPower(survival float64) Lost {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.powerCuts++
	luck := luck{random: d.random, survival: survival}
	lost := Lost{Names: d.settleNames(luck)}
	d.walk(func(_ string, node *inode) {
		node.names = maps.Clone(node.flushedNames)
		lost.Sectors += node.content.settle(luck)
	})
	d.recount()
	return lost
}

// luck decides what survives one power cut.
type luck struct {
	random   *rand.Rand
	survival float64
}

func (l luck) survives() bool { return l.random.Float64() < l.survival }

// SetHook sets the function that is called before each operation that changes or flushes something. Nil removes it.
//
// The hook runs in the caller's goroutine with no lock held. It may sleep, which delays the operation. It may call Kill
// or CutPower, and the operation then fails with ErrKilled and has no effect. If it returns an error, the operation
// fails with that error.
//
// A Sync that fails in this way behaves as on Linux: the sectors that it should have written stay readable but count as
// clean. The next power cut loses them, even after a later Sync has succeeded, unless they are written again.
func (d *Disk) SetHook(hook func(Op) error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.hook = hook
}

// SetSize sets the capacity, which is 64 GiB at first. A write that needs more stores what fits and fails with ENOSPC.
// Only the bytes of files that have a name count.
func (d *Disk) SetSize(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.size = bytes
}

// Space returns the free bytes and the capacity.
func (d *Disk) Space() (free, size int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.free(), d.size
}

func (d *Disk) free() int64 { return max(0, d.size-d.used) }

// IgnoreFlushes makes the disk lie: from now on Sync and SyncDir succeed and flush nothing.
func (d *Disk) IgnoreFlushes() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lying = true
}

// Files lists all files, sorted by path.
func (d *Disk) Files() []FileSize {
	d.mu.Lock()
	defer d.mu.Unlock()
	var files []FileSize
	d.walk(func(name string, node *inode) {
		if !node.mode.IsDir() {
			files = append(files, FileSize{Path: name, Size: node.content.size()})
		}
	})
	slices.SortFunc(files, func(a, b FileSize) int { return strings.Compare(a.Path, b.Path) })
	return files
}

// FlipBit inverts one bit of a file, in the page cache and on the platter. Bit 0 is the lowest of the first byte.
func (d *Disk) FlipBit(name string, bit int64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	node, err := d.find(name)
	if err != nil {
		return pathError("flip", name, err)
	}
	if bit < 0 || bit/8 >= node.content.size() {
		return pathError("flip", name, syscall.EINVAL)
	}
	node.content.flip(bit)
	return nil
}

// Clone returns an independent disk of the same capacity that holds, durably, what processes see on this one. As in a
// copied directory, the files have new identities. The clone has no hook and does not ignore flushes.
func (d *Disk) Clone() *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	clone := New(d.random.Uint64())
	clone.size = d.size
	clone.root = clone.copyOf(d.root, map[*inode]*inode{})
	clone.recount()
	return clone
}

// copyOf copies a tree of another disk. It notes its copies, so that hard links stay hard links.
func (d *Disk) copyOf(original *inode, copies map[*inode]*inode) *inode {
	if node := copies[original]; node != nil {
		return node
	}
	node := d.newInode(original.mode)
	copies[original] = node
	node.modified = original.modified
	node.content = durableContent(slices.Clone(original.content.cached))
	for _, name := range original.sortedNames() {
		node.names[name] = d.copyOf(original.names[name], copies)
	}
	node.flushedNames = maps.Clone(node.names)
	return node
}

// walk visits each path in a fixed order. It reads the names of a directory after it has visited the directory.
func (d *Disk) walk(visit func(name string, node *inode)) {
	var descend func(name string, node *inode)
	descend = func(name string, node *inode) {
		visit(name, node)
		for _, child := range node.sortedNames() {
			descend(path.Join(name, child), node.names[child])
		}
	}
	descend("/", d.root)
}

func (n *inode) sortedNames() []string { return slices.Sorted(maps.Keys(n.names)) }

// recount derives the link counts and the space in use from the tree.
func (d *Disk) recount() {
	d.used = 0
	d.walk(func(_ string, node *inode) { node.links = 0 })
	d.walk(func(_ string, node *inode) { d.addLink(node) })
}

func (d *Disk) addLink(node *inode) {
	if node.links == 0 {
		d.used += node.content.size()
	}
	node.links++
}

func (d *Disk) dropLink(node *inode) {
	node.links--
	if node.links == 0 {
		d.used -= node.content.size()
	}
}

// flush makes the content of a file or the names in a directory durable.
func (d *Disk) flush(node *inode) {
	switch {
	case d.lying:
	case node.mode.IsDir():
		d.flushNames(node)
	default:
		node.content.flush()
	}
}
