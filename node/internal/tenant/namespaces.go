package tenant

import (
	"context"
	"fmt"
	"regexp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// maxListed bounds the namespaces that a list has beside those that were created. A namespace can be used without
// being created; it then has no quotas and no defaults.
const maxListed = 10_000

var namespaceNames = regexp.MustCompile(fmt.Sprintf(`^[a-z0-9-]{1,%d}$`, raftfsm.MaxNamespaceBytes))

func checkNamespaceName(field, name string) error {
	if namespaceNames.MatchString(name) {
		return nil
	}
	expected := fmt.Sprintf("1 to %d bytes of [a-z0-9-], such as shop", raftfsm.MaxNamespaceBytes)
	return apierr.Invalid(field, apierr.Quote(name), expected)
}

// CreateNamespace gives a namespace its settings. Repeating it with the same settings succeeds.
func (a *Admin) CreateNamespace(ctx context.Context, r *carillonv1.NamespaceRequest) (*carillonv1.Namespace, error) {
	return a.changeNamespace(ctx, r.Name, func(all *logv1.Tenancy) error {
		created := &logv1.Namespace{Name: r.Name}
		if err := a.applySettings(created, r.Settings); err != nil {
			return err
		}
		switch old := metadata.ByName(all.Namespaces, r.Name); {
		case proto.Equal(old, created):
			return nil
		case old.GetDeleting():
			return metadata.DeletingError("name", r.Name)
		case old != nil:
			return apierr.InvalidBecause("name", apierr.Quote(r.Name), "it was created with other settings: update it")
		case len(all.Namespaces) >= metadata.MaxNamespaces:
			reason := fmt.Sprintf("the cluster has %d namespaces, which is the limit", metadata.MaxNamespaces)
			return apierr.InvalidBecause("name", apierr.Quote(r.Name), reason)
		}
		all.Namespaces = append(all.Namespaces, created)
		return nil
	})
}

// UpdateNamespace changes the settings that the request sets, and leaves the others.
func (a *Admin) UpdateNamespace(ctx context.Context, r *carillonv1.NamespaceRequest) (*carillonv1.Namespace, error) {
	return a.changeNamespace(ctx, r.Name, func(all *logv1.Tenancy) error {
		ns := metadata.ByName(all.Namespaces, r.Name)
		switch {
		case ns == nil:
			return apierr.InvalidBecause("name", apierr.Quote(r.Name), "nobody has created it: do that first")
		case ns.Deleting:
			return metadata.DeletingError("name", r.Name)
		}
		return a.applySettings(ns, r.Settings)
	})
}

// DeleteNamespace marks a namespace as being deleted. The Deleter does the rest.
func (a *Admin) DeleteNamespace(
	ctx context.Context, r *carillonv1.DeleteNamespaceRequest,
) (*carillonv1.Namespace, error) {
	return a.changeNamespace(ctx, r.Name, func(all *logv1.Tenancy) error {
		metadata.BeginDeletion(all, r.Name, a.deps.Metadata.State().Level)
		return nil
	})
}

// ListNamespaces lists the namespaces that were created or have timers, by name.
func (a *Admin) ListNamespaces(
	ctx context.Context, _ *carillonv1.ListNamespacesRequest,
) (*carillonv1.ListNamespacesResponse, error) {
	state := a.deps.Metadata.State()
	if !state.Formed() {
		return nil, metadata.ErrNotReady
	}
	usage := a.deps.Usage(ctx, "")
	inUse := stringset.Keys(usage)[:min(len(usage), maxListed)]
	names := slices.Concat(stringset.Keys(state.Tenancy.Namespaces), inUse)
	slices.Sort(names)
	list := &carillonv1.ListNamespacesResponse{}
	for _, name := range slices.Compact(names) {
		list.Namespaces = append(list.Namespaces, publicNamespace(name, state.Tenancy.Namespaces[name], usage[name]))
	}
	return list, nil
}

// changeNamespace commits a change, and returns the namespace as it is afterwards.
func (a *Admin) changeNamespace(
	ctx context.Context, name string, change func(*logv1.Tenancy) error,
) (*carillonv1.Namespace, error) {
	if err := checkNamespaceName("name", name); err != nil {
		return nil, err
	}
	tenancy, err := a.deps.Metadata.UpdateTenancy(ctx, change)
	if err != nil {
		return nil, err
	}
	return publicNamespace(name, tenancy.Namespaces[name], a.deps.Usage(ctx, name)[name]), nil
}

// publicNamespace is a namespace as clients see it. ns is nil if nobody has created it, and usage if it is empty.
func publicNamespace(name string, ns *logv1.Namespace, usage *logv1.NamespaceUsage) *carillonv1.Namespace {
	return &carillonv1.Namespace{
		Name:       name,
		Settings:   publicSettings(ns),
		Created:    ns != nil,
		Deleting:   ns.GetDeleting(),
		Timers:     usage.GetTimers(),
		Bytes:      usage.GetBytes(),
		QuotaBytes: usage.GetBytes() + usage.GetAttributeBytes(),
	}
}
