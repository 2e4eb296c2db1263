package client

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// NamespaceSettings are a namespace's cluster-wide quotas, and the defaults for timers that are scheduled from then on.
// A nil field is not set, or is left unchanged, and 0 removes a setting. Write values as new(int64(1000)) and
// new(time.Minute).
type NamespaceSettings struct {
	// MaxTimers limits pending timers, paused timers and dead letters together. MaxBytes limits their payloads,
	// headers, labels, keys, webhook URLs and rule texts.
	MaxTimers, MaxBytes *int64
	// ScheduleRate and DeliveryRate are per second. Schedules beyond the rate are refused with an *OverloadedError, and
	// deliveries wait.
	ScheduleRate, DeliveryRate *int64
	// Lease, InitialBackoff and MaxBackoff are as in RetryPolicy.
	Lease, InitialBackoff, MaxBackoff *time.Duration
	// Retention is how long Get and Explain show how a timer ended, 10 minutes to 30 days. RetentionCount (1,000,000 by
	// default) and RetentionBytes (256 MiB) limit how many such timers are kept.
	Retention                      *time.Duration
	RetentionCount, RetentionBytes *int64
	// MaxAttempts is as in RetryPolicy, and Notify as in Timer. An empty Notify removes that setting.
	MaxAttempts *int64
	Notify      *string
}

func (s NamespaceSettings) request(name string) *carillonv1.NamespaceRequest {
	duration := func(d *time.Duration) *durationpb.Duration {
		if d == nil {
			return nil
		}
		return durationpb.New(*d)
	}
	return &carillonv1.NamespaceRequest{
		Name: name,
		Settings: &carillonv1.NamespaceSettings{
			MaxTimers:      s.MaxTimers,
			MaxBytes:       s.MaxBytes,
			ScheduleRate:   s.ScheduleRate,
			DeliveryRate:   s.DeliveryRate,
			Lease:          duration(s.Lease),
			InitialBackoff: duration(s.InitialBackoff),
			MaxBackoff:     duration(s.MaxBackoff),
			Retention:      duration(s.Retention),
			RetentionCount: s.RetentionCount,
			RetentionBytes: s.RetentionBytes,
			MaxAttempts:    s.MaxAttempts,
			Notify:         s.Notify,
		},
	}
}

// Namespace is a tenant.
type Namespace struct {
	Name string
	NamespaceSettings
	// Created is false for a namespace that has timers but was never created.
	Created, Deleting bool
	// Timers is what counts towards MaxTimers. Bytes is the size of their payloads alone.
	Timers, Bytes int64
	// QuotaBytes is what counts towards MaxBytes.
	QuotaBytes int64
}

func namespaceOf(pb *carillonv1.Namespace) Namespace {
	duration := func(d *durationpb.Duration) *time.Duration {
		if d == nil {
			return nil
		}
		return new(d.AsDuration())
	}
	ns := Namespace{
		Name:       pb.GetName(),
		Created:    pb.GetCreated(),
		Deleting:   pb.GetDeleting(),
		Timers:     pb.GetTimers(),
		Bytes:      pb.GetBytes(),
		QuotaBytes: pb.GetQuotaBytes(),
	}
	if s := pb.GetSettings(); s != nil {
		ns.NamespaceSettings = NamespaceSettings{
			MaxTimers:      s.MaxTimers,
			MaxBytes:       s.MaxBytes,
			ScheduleRate:   s.ScheduleRate,
			DeliveryRate:   s.DeliveryRate,
			Lease:          duration(s.Lease),
			InitialBackoff: duration(s.InitialBackoff),
			MaxBackoff:     duration(s.MaxBackoff),
			Retention:      duration(s.Retention),
			RetentionCount: s.RetentionCount,
			RetentionBytes: s.RetentionBytes,
			MaxAttempts:    s.MaxAttempts,
			Notify:         s.Notify,
		}
	}
	return ns
}

// CreateNamespace creates a namespace with settings. It also succeeds if the namespace already has timers, or the same
// settings.
func (c *Client) CreateNamespace(ctx context.Context, name string, s NamespaceSettings) (Namespace, error) {
	return s.store(ctx, c, "create namespace", (*endpoint).CreateNamespace, name)
}

// UpdateNamespace changes the settings that are not nil.
func (c *Client) UpdateNamespace(ctx context.Context, name string, s NamespaceSettings) (Namespace, error) {
	return s.store(ctx, c, "update namespace", (*endpoint).UpdateNamespace, name)
}

// store sends the settings. It fails if a node has dropped one that it does not know, as older versions do without an error.
func (s NamespaceSettings) store(
	ctx context.Context, c *Client, call string, method unary[carillonv1.NamespaceRequest, carillonv1.Namespace], name string,
) (Namespace, error) {
	request := s.request(name)
	pb, err := write(ctx, c, call, "", method, request)
	switch sent, kept := request.Settings, pb.GetSettings(); {
	case err != nil:
	case sent.GetMaxAttempts() != 0 && kept.GetMaxAttempts() == 0:
		err = wrap(call, name, &NotSupportedError{Field: "max_attempts"})
	case sent.GetNotify() != "" && sent.GetNotify() != "none" && kept.GetNotify() == "":
		err = wrap(call, name, &NotSupportedError{Field: "notify"})
	}
	return namespaceOf(pb), err
}

// Namespaces lists the namespaces that were created or have timers, by name.
func (c *Client) Namespaces(ctx context.Context) ([]Namespace, error) {
	pb, err := read(ctx, c, "list namespaces", "", (*endpoint).ListNamespaces, &carillonv1.ListNamespacesRequest{})
	return each(pb.GetNamespaces(), namespaceOf), err
}

// DeleteNamespace removes a namespace from all tokens, and starts deleting everything in it. Namespaces lists it as
// Deleting until that is done.
func (c *Client) DeleteNamespace(ctx context.Context, name string) (Namespace, error) {
	request := &carillonv1.DeleteNamespaceRequest{Name: name}
	pb, err := write(ctx, c, "delete namespace", "", (*endpoint).DeleteNamespace, request)
	return namespaceOf(pb), err
}
