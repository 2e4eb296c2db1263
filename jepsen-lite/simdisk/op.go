package simdisk

// Kind is a kind of operation that changes or flushes something.
type Kind int

// The kinds of operation. Create is an OpenFile with O_CREATE or O_TRUNC, whether or not the file exists.
const (
	Create Kind = iota
	Write
	Sync
	SyncDir
	Mkdir
	Rename
	Link
	Remove
)

var kindNames = [...]string{
	Create:  "create",
	Write:   "write",
	Sync:    "sync",
	SyncDir: "syncdir",
	Mkdir:   "mkdir",
	Rename:  "rename",
	Link:    "link",
	Remove:  "remove",
}

// String returns the kind's name in lower case.
func (k Kind) String() string { return kindNames[k] }

// Op is an operation that is about to run.
type Op struct {
	Kind Kind
	// Path is the path as the process gave it: the new name for Rename and Link, and the name under which the file was
	// opened for Write and Sync.
	Path string
}

// String returns the kind and the path, such as "sync /data/log".
func (o Op) String() string { return o.Kind.String() + " " + o.Path }
