package simdisk

import (
	"path"
	"slices"
	"strings"
	"syscall"
	"time"
)

// entry is a name in a directory. It need not exist.
type entry struct {
	dir  *inode
	name string
}

func (e entry) node() *inode { return e.dir.names[e.name] }

// edit points an entry at an inode, or removes it if the inode is nil.
type edit struct {
	entry
	target *inode
}

func (e edit) applyTo(names map[string]*inode) {
	if e.target == nil {
		delete(names, e.name)
	} else {
		names[e.name] = e.target
	}
}

// change is a creation, a rename or a removal. Its edits reach the platter together or not at all.
//
// Changes reach the platter in any order, except that none passes the earlier changes that it needs. A change needs at
// least those of the same entries. Otherwise "rename a to b, create a" could keep only its second step, and the file
// would have neither name.
type change struct {
	edits   []edit
	needs   []*change
	flushed bool
}

func (c *change) editsIn(dir *inode) bool {
	return slices.ContainsFunc(c.edits, func(e edit) bool { return e.dir == dir })
}

func (c *change) flush() {
	if c.flushed {
		return
	}
	for _, earlier := range c.needs {
		earlier.flush()
	}
	for _, e := range c.edits {
		e.applyTo(e.dir.flushedNames)
	}
	*c = change{flushed: true}
}

// route is the entries that lead from the root to a path. The route of the root is empty.
type route []entry

func (r route) last() entry { return r[len(r)-1] }

// resolve returns the route to a path, and the inode at its end, which is nil if only the last name is missing.
func (d *Disk) resolve(name string) (route, *inode, error) {
	if name == "" {
		return nil, nil, syscall.ENOENT
	}
	var entries route
	node := d.root
	for part := range strings.FieldsFuncSeq(path.Clean("/"+name), func(r rune) bool { return r == '/' }) {
		if node == nil {
			return nil, nil, syscall.ENOENT
		}
		if !node.mode.IsDir() {
			return nil, nil, syscall.ENOTDIR
		}
		entries = append(entries, entry{dir: node, name: part})
		node = node.names[part]
	}
	return entries, node, nil
}

// find returns the inode at a path.
func (d *Disk) find(name string) (*inode, error) {
	_, node, err := d.resolve(name)
	if err == nil && node == nil {
		return nil, syscall.ENOENT
	}
	return node, err
}

// change shows the edits to processes at once, and notes them as one change that is not flushed.
func (d *Disk) change(needs []*change, edits ...edit) {
	for _, e := range edits {
		needs = append(needs, d.pendingAt(e.entry)...)
		if e.target != nil {
			d.addLink(e.target)
		}
		if old := e.node(); old != nil {
			d.dropLink(old)
		}
		e.applyTo(e.dir.names)
		e.dir.modified = time.Now()
	}
	d.pending = append(d.pending, &change{edits: edits, needs: needs})
}

// pendingAt returns the unflushed changes of the entries.
func (d *Disk) pendingAt(entries ...entry) []*change {
	var found []*change
	for _, c := range d.pending {
		if slices.ContainsFunc(c.edits, func(e edit) bool { return slices.Contains(entries, e.entry) }) {
			found = append(found, c)
		}
	}
	return found
}

// pendingIn returns the unflushed changes in a directory.
func (d *Disk) pendingIn(dir *inode) []*change {
	var found []*change
	for _, c := range d.pending {
		if c.editsIn(dir) {
			found = append(found, c)
		}
	}
	return found
}

// link gives an inode the name at the end of a route.
func (d *Disk) link(node *inode, to route) {
	d.change(nil, edit{entry: to.last(), target: node})
}

// unlink removes a name. A directory goes only after the changes that emptied it, which may have moved files out.
func (d *Disk) unlink(from entry) {
	d.change(d.pendingIn(from.node()), edit{entry: from})
}

// move renames. Within one directory that is atomic. Between two, a file gets its new name and loses its old one in two
// changes, so a power cut may leave both. The old name never goes before the whole route to the new one is durable.
func (d *Disk) move(from entry, to route) {
	node := from.node()
	removal, addition := edit{entry: from}, edit{entry: to.last(), target: node}
	switch {
	case from.dir == addition.dir:
		d.change(nil, addition, removal)
	case node.mode.IsDir():
		d.change(d.pendingAt(to...), addition, removal)
	default:
		d.change(d.pendingAt(from), addition)
		d.change(d.pendingAt(to...), removal)
	}
}

func (d *Disk) flushNames(dir *inode) {
	for _, c := range d.pendingIn(dir) {
		c.flush()
	}
	d.pending = slices.DeleteFunc(d.pending, func(c *change) bool { return c.flushed })
}

// settleNames flushes the changes that survive a power cut, drops the others and returns how many those were.
func (d *Disk) settleNames(luck luck) (lost int) {
	for _, c := range d.pending {
		blocked := slices.ContainsFunc(c.needs, func(earlier *change) bool { return !earlier.flushed })
		if blocked || !luck.survives() {
			lost++
			continue
		}
		c.flush()
	}
	d.pending = nil
	return lost
}
