package client

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
)

// Defaults of Config.
const (
	DefaultCallTimeout     = 30 * time.Second
	DefaultAttemptTimeout  = 5 * time.Second
	DefaultRefreshInterval = 30 * time.Second
)

// Config says how to reach a cluster. Only Addrs is required. Dial copies it.
type Config struct {
	// Addrs are the client addresses (host:port) of one or more nodes. The client discovers the other nodes through
	// them. It keeps using them if it cannot reach the addresses that the nodes advertise.
	//
	// https://HOST or https://HOST:PORT is a proxy or an ingress with a certificate for HOST. The client verifies it by
	// the system's roots, or by the ca.crt of TLS, and then connects to no other addresses than these.
	Addrs []string
	// Namespace is the tenant of all this client's timers: 1 to 63 bytes of [a-z0-9-]. The default is "default".
	Namespace string
	// Name identifies this process in the nodes' logs and errors, in at most 255 bytes. The default is the host name
	// and the process ID.
	Name string
	// CallTimeout limits a call whose context has no deadline, retries included. The default is 30 s.
	CallTimeout time.Duration
	// AttemptTimeout limits one attempt at a slow node; then the client tries another node. The default is 5 s. A node
	// that does not even respond to health checks is given up after 1.5 s.
	AttemptTimeout time.Duration
	// ScanTimeout is how long a node may work on a call that can look at all timers: Count, Forecast, PlanJob, StartJob
	// and a list by due time. It applies if the context has no deadline; AttemptTimeout does not. Retries still end after
	// CallTimeout, which is also the default and the least value.
	ScanTimeout time.Duration
	// RefreshInterval is how often the client reads the members and leaders when nothing suggests a change. The default
	// is 30 s.
	RefreshInterval time.Duration
	// Lazy makes Dial return without waiting for the cluster. The calls wait instead. Status and Checkup then also work
	// on a node that has restarted and finds no majority, where Dial would fail.
	Lazy bool
	// Token is the secret of a token, or a JWT.
	Token string
	// TokenSource, if set, is used in place of Token. It is called for each request, so it should return a cached
	// token.
	TokenSource func(context.Context) (string, error)
	// TLS is a directory as "carillon cert" creates it. It holds the cluster's ca.crt and, if the nodes require client
	// certificates, tls.crt and tls.key. The files are read for each new connection. Empty means no TLS.
	TLS string
	// Credentials are an alternative to TLS for securing connections. They may be nil.
	Credentials credentials.TransportCredentials
	// DialOptions are added to each connection, for example interceptors or a dialer. An interceptor cannot see the
	// items of ScheduleBatch and CancelBatch: they are already encoded, as unknown fields.
	DialOptions []grpc.DialOption
	// Logger gets warnings, such as a handler's panic or an unreachable node, and a line when a worker connects or
	// stops. The default is slog.Default().
	Logger *slog.Logger
	// Now is the clock for Delivery.Received and for the time since a call's first attempt. The default is time.Now.
	Now func() time.Time
	// OnWarning is called for each warning in a response, before the call returns. It may be called from several
	// goroutines at once, and must not block. By default warnings go to Logger, each text at most once a minute.
	OnWarning func(Warning)
}

func (c Config) withDefaults() Config {
	c.Addrs = slices.Clone(c.Addrs)
	c.DialOptions = slices.Clone(c.DialOptions)
	host, _ := os.Hostname()
	c.Namespace = cmp.Or(c.Namespace, "default")
	c.Name = cmp.Or(c.Name, fmt.Sprintf("%s/%d", host, os.Getpid()))
	c.CallTimeout = cmp.Or(c.CallTimeout, DefaultCallTimeout)
	c.AttemptTimeout = cmp.Or(c.AttemptTimeout, DefaultAttemptTimeout)
	c.ScanTimeout = cmp.Or(c.ScanTimeout, c.CallTimeout)
	c.RefreshInterval = cmp.Or(c.RefreshInterval, DefaultRefreshInterval)
	c.Logger = cmp.Or(c.Logger, slog.Default())
	if c.TokenSource == nil && c.Token != "" {
		c.TokenSource = func(context.Context) (string, error) { return c.Token, nil }
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.OnWarning == nil {
		c.OnWarning = c.logWarnings()
	}
	return c
}

// Validate returns an *InvalidError for the first invalid field.
func (c Config) Validate() error {
	if len(c.Addrs) == 0 {
		return &InvalidError{Field: "address", Limit: "expected at least one"}
	}
	for _, addr := range c.Addrs {
		if _, err := parseAddress(addr); err != nil {
			return err
		}
	}
	if c.Namespace != "" {
		if err := checkNamespace(c.Namespace); err != nil {
			return err
		}
	}
	if err := checkText("name", c.Name, 0, maxQueueBytes); err != nil {
		return err
	}
	for _, d := range []struct {
		field string
		value time.Duration
	}{
		{"call timeout", c.CallTimeout},
		{"attempt timeout", c.AttemptTimeout},
		{"scan timeout", c.ScanTimeout},
		{"refresh interval", c.RefreshInterval},
	} {
		if d.value < 0 {
			return &InvalidError{Field: d.field, Value: d.value.String(), Limit: "must not be negative"}
		}
	}
	return c.checkCredentials()
}
