package tenant

import (
	"context"
	"time"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// Metadata is the cluster's metadata. *metadata.Store implements it.
type Metadata interface {
	State() *metadata.State
	Latest(ctx context.Context) (*metadata.State, error)
	UpdateTenancy(ctx context.Context, change func(*logv1.Tenancy) error) (metadata.Tenancy, error)
	RunAsLeader(ctx context.Context, task func(ctx context.Context, leader *metadata.Replica))
}

// AdminConfig holds the settings of an Admin.
type AdminConfig struct {
	// KeepLastAdmin refuses to revoke the last admin token. It is for a node on which nothing else gives that role.
	KeepLastAdmin bool
}

// AdminDeps is what an Admin needs of its node.
type AdminDeps struct {
	Metadata Metadata
	// Usage returns what a namespace keeps, by its name; what every namespace keeps if none is named.
	Usage func(ctx context.Context, namespace string) map[string]*logv1.NamespaceUsage
	// WebhookOrigin checks the URL of a webhook, and returns its scheme, host and port.
	WebhookOrigin func(url string) (string, error)
	Now           func() time.Time
}

// Admin serves carillon.v1.Admin: tokens.go and namespaces.go have its methods. It keeps no state.
type Admin struct {
	carillonv1.UnimplementedAdminServer
	config AdminConfig
	deps   AdminDeps
}

// NewAdmin returns the service.
func NewAdmin(config AdminConfig, deps AdminDeps) *Admin {
	return &Admin{config: config, deps: deps}
}
