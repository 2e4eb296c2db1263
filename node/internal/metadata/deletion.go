package metadata

import (
	"slices"

	"github.com/carillon-timers/carillon/node/internal/stringset"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// Deleting a namespace takes time, and its timers go on falling due meanwhile. None of them may be delivered. So
// BeginDeletion first marks the namespace, and every delivery checks that mark. Then the leader removes the timers. Only
// then does FinishDeletion remove the mark, and the pauses, limits and calendars that governed those timers.

// maxDeletedNames bounds the names of deleted namespaces that are remembered. Beyond it the oldest is forgotten.
const maxDeletedNames = 1000

// BeginDeletion marks a namespace as being deleted, also one that nobody has created. level is the cluster's.
//
// Its tenant must not go on using the name, now without quotas. So the cluster's tokens lose the namespace. JWTs cannot
// be changed: the name is remembered instead, and they do not count for it until it is created again.
func BeginDeletion(t *logv1.Tenancy, name string, level uint32) {
	ns := ByName(t.Namespaces, name)
	if ns == nil {
		ns = &logv1.Namespace{Name: name}
		t.Namespaces = append(t.Namespaces, ns)
	}
	ns.Deleting = true
	for _, kind := range kinds {
		if !kind.governsTimers() {
			kind.deleteAllOf(t, name)
		}
	}
	for _, token := range t.Tokens {
		if others := stringset.Without(token.Namespaces, name); len(others) > 0 {
			token.Namespaces = others
		} else {
			token.Revoked = true
		}
	}
	if level >= deletedNamesLevel {
		names := append(stringset.Without(t.DeletedNamespaces, name), name)
		t.DeletedNamespaces = names[max(0, len(names)-maxDeletedNames):]
	}
}

// FinishDeletion removes a namespace that is being deleted, with all its records.
func FinishDeletion(t *logv1.Tenancy, name string) {
	if !ByName(t.Namespaces, name).GetDeleting() {
		return
	}
	t.Namespaces = slices.DeleteFunc(t.Namespaces, func(ns *logv1.Namespace) bool { return ns.Name == name })
	for _, kind := range kinds {
		kind.deleteAllOf(t, name)
	}
}

// FinishAllDeletions finishes the deletions that were under way when a backup was taken, and returns their names.
func FinishAllDeletions(t *logv1.Tenancy) []string {
	names := Deleting(t)
	for _, name := range names {
		FinishDeletion(t, name)
	}
	return names
}

// Deleting lists the namespaces that are being deleted, sorted.
func Deleting(t *logv1.Tenancy) []string {
	var names []string
	for _, ns := range t.GetNamespaces() {
		if ns.Deleting {
			names = append(names, ns.Name)
		}
	}
	slices.Sort(names)
	return names
}

// SameDeletions reports whether the same namespaces are being deleted in two states.
func SameDeletions(a, b *State) bool {
	return slices.Equal(Deleting(a.Tenancy.Stored), Deleting(b.Tenancy.Stored))
}

// IsDeleted reports whether a namespace is being deleted, or was deleted and has not been created again.
func (t Tenancy) IsDeleted(name string) bool {
	if ns := t.Namespaces[name]; ns != nil {
		return ns.Deleting
	}
	return t.deleted[name]
}

// DeletingError refuses a request whose field names a namespace that is being deleted.
func DeletingError(field, name string) error {
	return apierr.InvalidBecause(field, apierr.Quote(name), "it is being deleted; carillon namespace list shows what is left")
}
