package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/shard/disk"
)

// storage is a flat set of named files.
type storage interface {
	// locationOf is the location of a file, or of the storage itself if the name is empty.
	locationOf(name string) string
	// put stores what write writes, unless that fails. It then has check read the file, and keeps it only if that agrees.
	put(ctx context.Context, name string, write func(io.Writer) error, check func(io.Reader) error) error
	// open returns fs.ErrNotExist if there is no such file.
	open(ctx context.Context, name string) (io.ReadCloser, error)
	// list returns the sizes of the files, by name.
	list(ctx context.Context) (map[string]int64, error)
	remove(ctx context.Context, name string) error
}

// Archive is a directory, or a prefix in a bucket.
type Archive struct{ storage storage }

// mistypedURL matches s3:/bucket, s3//bucket and gs:bucket. A drive letter and a time of day in a name do not match.
var mistypedURL = regexp.MustCompile(`(?i)^(s3(:|//)|[a-z][a-z0-9]+:(\D|$))`)

// IsURL reports whether a location is meant as a URL, and not as a path. A mistyped URL counts, so that it is refused.
// As a path, it would put the backups on the disk whose loss they are to survive.
func IsURL(location string) bool {
	return strings.Contains(location, "://") || mistypedURL.MatchString(location)
}

// New checks the form of a location. It does not touch the storage.
func New(location string) (*Archive, error) {
	if !IsURL(location) {
		return &Archive{storage: directory(location)}, nil
	}
	bucket, err := newBucket(location)
	if err != nil {
		return nil, err
	}
	return &Archive{storage: bucket}, nil
}

// String is the location. It holds no secret.
func (a *Archive) String() string { return a.storage.locationOf("") }

// Backup describes a scheduled backup. All but Location and Bytes is in the name of its file.
type Backup struct {
	ClusterID string
	Taken     time.Time
	// Partial is true if the backup leaves something out.
	Partial   bool
	Encrypted bool
	Location  string
	Bytes     int64

	name string
	// unfinished is true if the file is still being written, or if its writer has died.
	unfinished bool
}

const nameTime = "20060102T150405.000Z"

var backupNames = regexp.MustCompile(
	`^carillon-(\d{8}T\d{6}\.\d{3}Z)-([0-9a-f]{32})(-partial)?\.backup(\.age)?(` + regexp.QuoteMeta(disk.PartSuffix) + `\d+)?$`)

// Name is the name under which the backup is saved. Names sort by time.
func (b Backup) Name() string {
	name := "carillon-" + b.Taken.UTC().Format(nameTime) + "-" + b.ClusterID
	if b.Partial {
		name += "-partial"
	}
	name += ".backup"
	if b.Encrypted {
		name += ".age"
	}
	return name
}

func parseName(name string) (Backup, bool) {
	parts := backupNames.FindStringSubmatch(name)
	if parts == nil {
		return Backup{}, false
	}
	taken, err := time.Parse(nameTime, parts[1])
	return Backup{
		ClusterID:  parts[2],
		Taken:      taken,
		Partial:    parts[3] != "",
		Encrypted:  parts[4] != "",
		name:       name,
		unfinished: parts[5] != "",
	}, err == nil
}

// List returns the scheduled backups of all clusters, the newest first.
func (a *Archive) List(ctx context.Context) ([]Backup, error) {
	all, err := a.listAll(ctx)
	return slices.DeleteFunc(all, func(b Backup) bool { return b.unfinished }), err
}

func (a *Archive) listAll(ctx context.Context) ([]Backup, error) {
	files, err := a.storage.list(ctx)
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", a, err)
	}
	var all []Backup
	for name, size := range files {
		if b, ours := parseName(name); ours {
			b.Location = a.storage.locationOf(name)
			b.Bytes = size
			all = append(all, b)
		}
	}
	slices.SortFunc(all, func(x, y Backup) int { return strings.Compare(y.name, x.name) })
	return all, nil
}

// Save verifies a backup, encrypts it, stores it under a name and reads it back. It returns the file's location.
func (a *Archive) Save(ctx context.Context, name string, content Content) (location string, err error) {
	var written digest
	write := func(to io.Writer) (err error) {
		written, err = content.write(to)
		return err
	}
	check := func(from io.Reader) error { return written.compare(from) }
	return a.storage.locationOf(name), a.storage.put(ctx, name, write, check)
}

// MaxSaveTime is how long a Save may take. Prune deletes unfinished files that are older.
const MaxSaveTime = time.Hour

// Prune deletes the backups of a cluster that the given one, which has just been saved, makes superfluous. It keeps so
// many complete backups. Partial ones never take their place: so many more are kept, until a complete one follows them.
//
// Backups with a later time than the given one stay, and do not count. A wrong clock has named them, or another node
// has just taken them.
func (a *Archive) Prune(ctx context.Context, newest Backup, keep int) error {
	all, err := a.listAll(ctx)
	if err != nil {
		return err
	}
	var complete, partial int
	var errs []error
	for _, b := range all {
		if b.ClusterID != newest.ClusterID || b.Taken.After(newest.Taken) {
			continue
		}
		var superfluous bool
		switch {
		case b.unfinished:
			superfluous = newest.Taken.Sub(b.Taken) > MaxSaveTime
		case b.Partial:
			partial++
			superfluous = partial > keep || complete > 0
		default:
			complete++
			superfluous = complete > keep
		}
		if !superfluous {
			continue
		}
		if err := a.storage.remove(ctx, b.name); err != nil {
			errs = append(errs, fmt.Errorf("delete %s: %w", b.Location, err))
		}
	}
	return cmp.Or(errs...)
}

// errNoName refuses a location that cannot be that of a file.
var errNoName = errors.New("expected the name of a file at its end")

// Split divides the location of a file into its archive and its name.
func Split(location string) (a *Archive, name string, err error) {
	var parent storage
	if IsURL(location) {
		bucket, err := newBucket(location)
		if err != nil {
			return nil, "", err
		}
		parent, name = bucket.split()
	} else {
		parent, name = directory(location).split()
	}
	if name == "" {
		return nil, "", errNoName
	}
	return &Archive{storage: parent}, name, nil
}

// Open reads a file. The error is fs.ErrNotExist if there is none.
func (a *Archive) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	return a.storage.open(ctx, name)
}
