package webhook

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport/tracing"
)

// Limits of a Poster's configuration.
const (
	// MaxConcurrency bounds what one host may be configured to be sent at the same time, MaxRate what in one second.
	MaxConcurrency = 1000
	MaxRate        = 100_000
	// MinTimeout and MaxTimeout bound the whole of one post.
	MinTimeout = 100 * time.Millisecond
	MaxTimeout = time.Hour
	// MaxRedirects bounds how many redirects may be followed.
	MaxRedirects = 10
	// MaxTotal bounds what all hosts together are sent at the same time, their unsettled answers included.
	MaxTotal = 1024
	// maxFailingTotal is the part of MaxTotal for hosts that do not respond. Each has one post, but there may be thousands.
	maxFailingTotal = MaxTotal / 2
	// With AutoConcurrency a host starts with InitialAutoConcurrency posts at the same time, and gets at most
	// MaxAutoConcurrency.
	InitialAutoConcurrency = 4
	MaxAutoConcurrency     = 512
	// MaxAutoTotal bounds AutoTotal, so that hosts with high limits leave a part of MaxTotal to the others.
	MaxAutoTotal = MaxTotal * 3 / 4

	defaultConcurrency = 16

	// dialTimeout bounds looking up the name and connecting, tlsTimeout the handshake.
	dialTimeout, tlsTimeout = 5 * time.Second, 5 * time.Second
)

// Config says how a Poster posts. It is copied in New.
type Config struct {
	Tracer *tracing.Tracer // nil for none
	// Now is the wall clock: signatures, Retry-After and leases. Monotonic is for durations. Both are needed.
	Now, Monotonic func() time.Time
	// Logger takes the logs; slog.Default by default.
	Logger *slog.Logger
	// Settle brings a command (Complete, Retry) to the leader of its shard; needed.
	Settle func(ctx context.Context, command *raftfsm.Command) error
	// Policy says which addresses are allowed; nil means public ones alone.
	Policy *Policy
	// Concurrency is how many posts one host may have at the same time from this node, 1 to 1,000; 16 by default.
	Concurrency int
	// AutoConcurrency adapts the number of posts to what each host sustains, in place of Concurrency.
	AutoConcurrency bool
	// AutoTotal is up to how many deliveries of all hosts together AutoConcurrency gives a host more than 16, from 0 to
	// MaxAutoTotal, which is the default. Each needs a file descriptor.
	AutoTotal int
	// Rate is how many posts one host gets in a second from this node, at most 100,000; 0, the default, means no limit.
	Rate int
	// Timeout bounds one post up to the end of the response, 100 ms to 1 h; 15 s by default, and less if the lease is
	// shorter.
	Timeout time.Duration
	// Redirects is how many redirects (307 and 308) are followed, 0 to 10; 0 by default: they are failures.
	Redirects int
	// StopTimeout bounds a stop; 5 s by default. For three quarters of it posts may finish, then they are broken off.
	StopTimeout time.Duration
	// UserAgent is sent with each post, unless the timer has one of its own. Default "Carillon".
	UserAgent string

	// Resolve looks a host name up and Dial connects to an address; both are the system's by default.
	Resolve func(ctx context.Context, host string) ([]netip.Addr, error)
	Dial    func(ctx context.Context, network, addr string) (net.Conn, error)
	// TLS is what TLS needs beyond the defaults (roots, for tests); it may be nil.
	TLS *tls.Config
}

// DefaultConfig is a config that lacks only Now, Monotonic and Settle.
func DefaultConfig() Config {
	var dialer net.Dialer
	return Config{
		Logger:      slog.Default(),
		Concurrency: defaultConcurrency,
		AutoTotal:   MaxAutoTotal,
		Timeout:     15 * time.Second,
		StopTimeout: 5 * time.Second,
		UserAgent:   "Carillon",
		Resolve: func(ctx context.Context, host string) ([]netip.Addr, error) {
			return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		},
		Dial: dialer.DialContext,
	}
}

// maxPerHost is the most posts that a host ever has at the same time.
func (c *Config) maxPerHost() int {
	if c.AutoConcurrency {
		return MaxAutoConcurrency
	}
	return c.Concurrency
}

// Validate names the first field that is out of its limits, its value and the limit: a *shard.InvalidError.
func (c Config) Validate() error {
	invalid := func(field string, value any, limit string) error {
		return &shard.InvalidError{Field: field, Value: fmt.Sprint(value), Limit: limit}
	}
	switch {
	case c.Now == nil || c.Monotonic == nil || c.Logger == nil || c.Settle == nil || c.Resolve == nil || c.Dial == nil:
		return invalid("Now, Monotonic, Logger, Settle, Resolve, Dial", "(unset)", "all must be set")
	case !c.AutoConcurrency && (c.Concurrency < 1 || c.Concurrency > MaxConcurrency):
		return invalid("Concurrency", c.Concurrency, fmt.Sprintf("1 to %d", MaxConcurrency))
	case c.AutoTotal < 0 || c.AutoTotal > MaxAutoTotal:
		return invalid("AutoTotal", c.AutoTotal, fmt.Sprintf("0 to %d", MaxAutoTotal))
	case c.Rate < 0 || c.Rate > MaxRate:
		return invalid("Rate", c.Rate, fmt.Sprintf("1 to %d, or 0 for no limit", MaxRate))
	case c.Timeout < MinTimeout || c.Timeout > MaxTimeout:
		return invalid("Timeout", c.Timeout, fmt.Sprintf("%v to %v", MinTimeout, MaxTimeout))
	case c.Redirects < 0 || c.Redirects > MaxRedirects:
		return invalid("Redirects", c.Redirects, fmt.Sprintf("0 to %d", MaxRedirects))
	case c.StopTimeout <= 0:
		return invalid("StopTimeout", c.StopTimeout, "above 0")
	case !httpguts.ValidHeaderFieldValue(c.UserAgent):
		return invalid("UserAgent", fmt.Sprintf("%q", c.UserAgent), "what HTTP can carry in a header")
	}
	return nil
}
