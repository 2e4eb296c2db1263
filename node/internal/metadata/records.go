package metadata

import (
	"fmt"
	"slices"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// The kinds of records that a namespace owns.
var (
	// Queues are the limits and pauses of queues.
	Queues = Kind[*logv1.Queue]{
		name:    "queue",
		list:    func(t *logv1.Tenancy) *[]*logv1.Queue { return &t.Queues },
		governs: true,
	}
	// Calendars are the days on which recurring timers do not run.
	Calendars = Kind[*logv1.Calendar]{
		name:    "calendar",
		list:    func(t *logv1.Tenancy) *[]*logv1.Calendar { return &t.Calendars },
		governs: true,
	}
	// Jobs are the bulk jobs that run, or can still be undone.
	Jobs = Kind[*logv1.Job]{
		name: "job",
		list: func(t *logv1.Tenancy) *[]*logv1.Job { return &t.Jobs },
	}

	// kinds is what deletion, backup and restore iterate.
	kinds = []anyKind{Queues, Calendars, Jobs}
)

// Each update of the metadata carries all records, so each kind is bounded.
const (
	maxRecordsPerNamespace = 200
	maxBytesPerNamespace   = 128 << 10
	maxBytesPerCluster     = 1 << 20
)

// Record is something in the metadata that belongs to a namespace.
type Record interface {
	GetNamespace() string
	GetName() string
	SizeVT() int
}

// RecordName names a record among those of its kind.
type RecordName struct{ Namespace, Name string }

func nameOf(r Record) RecordName { return RecordName{Namespace: r.GetNamespace(), Name: r.GetName()} }

// Kind reads and changes the records of one kind. Its methods that only read accept a nil Tenancy.
type Kind[T Record] struct {
	// name is what error messages call such a record.
	name string
	list func(*logv1.Tenancy) *[]T
	// governs is true if the records decide when timers fire. Such records go wherever the timers go: they are in backups,
	// and a deletion removes them only after the namespace's last timer. Other records are in no backup, and go first.
	governs bool
}

// anyKind is a Kind without its type.
type anyKind interface {
	governsTimers() bool
	count(t *logv1.Tenancy) int
	deleteAllOf(t *logv1.Tenancy, namespace string)
	keepOnly(t *logv1.Tenancy, namespace string)
	copyAll(to, from *logv1.Tenancy)
	addMissing(to, from *logv1.Tenancy) error
}

// All returns the records of all namespaces. The caller must not change the list.
func (k Kind[T]) All(t *logv1.Tenancy) []T {
	if t == nil {
		return nil
	}
	return *k.list(t)
}

// Of returns the records of a namespace.
func (k Kind[T]) Of(t *logv1.Tenancy, namespace string) []T {
	return slices.DeleteFunc(slices.Clone(k.All(t)), func(r T) bool { return r.GetNamespace() != namespace })
}

// Find returns a record; nil if there is none.
func (k Kind[T]) Find(t *logv1.Tenancy, namespace, name string) T {
	return ByName(k.Of(t, namespace), name)
}

// Put adds a record at the end, and removes the one that had its name. After an error the Tenancy must be dropped.
func (k Kind[T]) Put(t *logv1.Tenancy, record T) error {
	k.Delete(t, record.GetNamespace(), record.GetName())
	*k.list(t) = append(k.All(t), record)

	own := k.Of(t, record.GetNamespace())
	ownBytes, allBytes := sizeOf(own), sizeOf(k.All(t))
	if len(own) <= maxRecordsPerNamespace && ownBytes <= maxBytesPerNamespace && allBytes <= maxBytesPerCluster {
		return nil
	}
	reason := fmt.Sprintf("a namespace may have at most %d %ss of %d bytes together, and the cluster %d bytes; "+
		"this would make %d of %d bytes, and %d bytes in the cluster",
		maxRecordsPerNamespace, k.name, maxBytesPerNamespace, maxBytesPerCluster, len(own), ownBytes, allBytes)
	return apierr.InvalidBecause(k.name, apierr.Quote(record.GetName()), reason)
}

func sizeOf[T Record](records []T) (bytes int) {
	for _, r := range records {
		bytes += r.SizeVT()
	}
	return bytes
}

// Delete removes a record, if it is there.
func (k Kind[T]) Delete(t *logv1.Tenancy, namespace, name string) {
	k.DeleteFunc(t, func(r T) bool { return r.GetNamespace() == namespace && r.GetName() == name })
}

// DeleteFunc removes the records for which match is true, in all namespaces.
func (k Kind[T]) DeleteFunc(t *logv1.Tenancy, match func(T) bool) {
	*k.list(t) = slices.DeleteFunc(k.All(t), match)
}

func (k Kind[T]) index(t *logv1.Tenancy) map[RecordName]T {
	index := make(map[RecordName]T, k.count(t))
	for _, r := range k.All(t) {
		index[nameOf(r)] = r
	}
	return index
}

func (k Kind[T]) governsTimers() bool { return k.governs }

func (k Kind[T]) count(t *logv1.Tenancy) int { return len(k.All(t)) }

func (k Kind[T]) deleteAllOf(t *logv1.Tenancy, namespace string) {
	k.DeleteFunc(t, func(r T) bool { return r.GetNamespace() == namespace })
}

func (k Kind[T]) keepOnly(t *logv1.Tenancy, namespace string) { *k.list(t) = k.Of(t, namespace) }

func (k Kind[T]) copyAll(to, from *logv1.Tenancy) { *k.list(to) = slices.Clone(k.All(from)) }

func (k Kind[T]) addMissing(to, from *logv1.Tenancy) error {
	present := k.index(to)
	for _, r := range k.All(from) {
		if _, ok := present[nameOf(r)]; ok {
			continue
		}
		if err := k.Put(to, r); err != nil {
			return err
		}
	}
	return nil
}

// ForBackup returns what a backup keeps: the namespaces, and the records that govern timers. Namespaces that are being
// deleted are among them, because a restore must know whose timers to leave out.
func (t Tenancy) ForBackup() *logv1.Tenancy {
	saved := &logv1.Tenancy{Namespaces: slices.Clone(t.Stored.GetNamespaces())}
	for _, kind := range kinds {
		if kind.governsTimers() {
			kind.copyAll(saved, t.Stored)
		}
	}
	return saved
}

// TokensForBackup returns the tokens that are not revoked.
func (t Tenancy) TokensForBackup() []*logv1.Token {
	return slices.DeleteFunc(slices.Clone(t.Stored.GetTokens()), (*logv1.Token).GetRevoked)
}

// KeepOnlyNamespace removes from a backup's Tenancy all that does not belong to one namespace alone.
func KeepOnlyNamespace(backup *logv1.Tenancy, name string) {
	backup.Namespaces = slices.DeleteFunc(backup.Namespaces, func(ns *logv1.Namespace) bool { return ns.Name != name })
	backup.Tokens = slices.DeleteFunc(backup.Tokens, func(token *logv1.Token) bool {
		return !slices.Equal(token.Namespaces, []string{name})
	})
	for _, kind := range kinds {
		kind.keepOnly(backup, name)
	}
}

// AddFromBackup adds the tokens, namespaces and records of a backup. Where both have one of the same name, the
// cluster's stays.
func AddFromBackup(cluster, backup *logv1.Tenancy) error {
	for _, token := range backup.Tokens {
		if ByName(cluster.Tokens, token.Name) == nil {
			cluster.Tokens = append(cluster.Tokens, token)
		}
	}
	if len(cluster.Tokens) > MaxTokens {
		expected := fmt.Sprintf("at most %d in the cluster and the backup together", MaxTokens)
		return apierr.Invalid("tokens", fmt.Sprint(len(cluster.Tokens)), expected)
	}
	for _, ns := range backup.Namespaces {
		if ByName(cluster.Namespaces, ns.Name) == nil {
			cluster.Namespaces = append(cluster.Namespaces, ns)
		}
	}
	if len(cluster.Namespaces) > MaxNamespaces {
		expected := fmt.Sprintf("at most %d in the cluster and the backup together", MaxNamespaces)
		return apierr.Invalid("namespaces", fmt.Sprint(len(cluster.Namespaces)), expected)
	}
	for _, kind := range kinds {
		if !kind.governsTimers() {
			continue
		}
		if err := kind.addMissing(cluster, backup); err != nil {
			return err
		}
	}
	return nil
}
