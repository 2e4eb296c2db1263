package simdisk

import (
	"fmt"
	"time"
)

// Unflushed is something that a power cut may take: a new name, or sectors of a file.
type Unflushed struct {
	Path string
	// Sectors is 0 for a name.
	Sectors int
	// Modified is when the file, or the directory that holds the name, was changed last.
	Modified time.Time
}

// String says what is not flushed.
func (u Unflushed) String() string {
	if u.Sectors == 0 {
		return "the name " + u.Path
	}
	return fmt.Sprintf("%d sectors of %s", u.Sectors, u.Path)
}

// Unflushed lists the names and contents that await a flush, in no order. It leaves out removals.
func (d *Disk) Unflushed() []Unflushed {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.root.appendUnflushed(nil, "")
}

func (n *inode) appendUnflushed(list []Unflushed, dir string) []Unflushed {
	for name, child := range n.names {
		if n.flushedNames[name] != child {
			list = append(list, Unflushed{Path: dir + "/" + name, Modified: n.modified})
		}
		if child.mode.IsDir() {
			list = child.appendUnflushed(list, dir+"/"+name)
		} else if sectors := len(child.content.dirty); sectors > 0 {
			list = append(list, Unflushed{Path: dir + "/" + name, Sectors: sectors, Modified: child.modified})
		}
	}
	return list
}
