package conn

import (
	"context"
	"io"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/grpc"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/settings"
	"github.com/carillon-timers/carillon/proto/input"
)

// DefaultAddr is the client address of the first node of carillon dev.
const DefaultAddr = "127.0.0.1:7400"

const (
	defaultTimeout = 10 * time.Second
	// defaultScanTimeout is how long a long command lets a node work on a call that may read all far timers, unless
	// --timeout is given.
	defaultScanTimeout = 10 * time.Minute
)

// Flags say how a command reaches its cluster.
type Flags struct {
	Addr      string
	Namespace string
	TLS       string
	TokenFile string
	Timeout   time.Duration
	// Logger receives the SDK's log lines; nil means the default logger.
	Logger *slog.Logger
	// Lazy is client.Config.Lazy.
	Lazy bool

	timeoutPerCall bool
	scanTimeout    time.Duration
}

// Register defines the connection flags.
func (c *Flags) Register(f *pflag.FlagSet) {
	c.Timeout = defaultTimeout
	cliflag.Section(f, cliflag.ConnectionSection, func(f *pflag.FlagSet) {
		f.StringVar(&c.Addr, "addr", DefaultAddr,
			"client `addresses` of one or more nodes, separated by commas, or https://HOST for a proxy; also $CARILLON_ADDR")
		cliflag.PositiveDurationVar(f, &c.Timeout, "timeout", "give up after this `duration`, including retries")
		f.StringVar(&c.TLS, "tls", "",
			"connect with TLS, using ca.crt and any client certificate in this `directory` (default $CARILLON_TLS)")
		f.StringVar(&c.TokenFile, "token-file", "",
			"read the token from this `file`, again whenever it changes (default: use $CARILLON_TOKEN)")
	})
}

// RegisterWithNamespace defines the connection flags and --namespace.
func (c *Flags) RegisterWithNamespace(f *pflag.FlagSet) {
	c.Register(f)
	cliflag.Section(f, cliflag.ConnectionSection, func(f *pflag.FlagSet) {
		f.StringVar(&c.Namespace, "namespace", "default", "the `namespace` (tenant) to work in")
	})
}

// RegisterWithoutTimeout is RegisterWithNamespace for a command that never gives up.
func (c *Flags) RegisterWithoutTimeout(f *pflag.FlagSet) {
	all := pflag.NewFlagSet("", pflag.ContinueOnError)
	c.RegisterWithNamespace(all)
	all.VisitAll(func(flag *pflag.Flag) {
		if flag.Name != "timeout" {
			f.AddFlag(flag)
		}
	})
}

// WithTimeout bounds a context by --timeout.
func (c *Flags) WithTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, c.Timeout, &TimeoutError{After: c.Timeout})
}

// Do connects, calls f and closes the connection, all within --timeout.
func (c *Flags) Do(cmd *cobra.Command, f func(context.Context, *client.Client) error) error {
	if c.Timeout == defaultTimeout && !cmd.Flags().Changed("timeout") {
		c.scanTimeout = defaultScanTimeout
	}
	ctx, cancel := c.WithTimeout(cmd.Context())
	defer cancel()
	cl, err := c.Dial(ctx, cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	defer cl.Close()
	return f(ctx, cl)
}

// Config returns the SDK's configuration.
func (c *Flags) Config(ctx context.Context) (client.Config, error) {
	config := client.Config{
		Addrs:     splitAddrs(c.Addr),
		Namespace: c.Namespace,
		TLS:       c.TLS,
		Token:     settings.Token(ctx),
		Logger:    c.Logger,
		Lazy:      c.Lazy,
	}
	if c.timeoutPerCall {
		config.CallTimeout = c.Timeout
		config.ScanTimeout = c.scanTimeout
	}
	if c.TokenFile != "" {
		file := &tokenFile{path: c.TokenFile}
		token, err := file.read(ctx)
		if err != nil {
			return config, exit.Usagef("read --token-file: %w", err)
		}
		config.Token = token
		config.TokenSource = file.read
	}
	return config, nil
}

// Dial connects before the context ends. If that takes long, it says on errs what it is waiting for.
func (c *Flags) Dial(ctx context.Context, errs io.Writer) (*client.Client, error) {
	config, err := c.Config(ctx)
	if err != nil {
		return nil, err
	}
	watcher := &dialWatcher{addrs: config.Addrs}
	config.OnWarning = render.WarningsOf(ctx).Print
	config.DialOptions = []grpc.DialOption{grpc.WithContextDialer(watcher.dial)}

	stop := watcher.reportIfSlow(errs)
	defer stop()
	return client.Dial(ctx, config)
}

func splitAddrs(list string) []string {
	var addrs []string
	for addr := range strings.SplitSeq(list, ",") {
		addr = strings.TrimSpace(addr)
		if addr != "" {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// tokenFile caches a token for a second, so that it can be rotated under a running command.
type tokenFile struct {
	path string

	mu     sync.Mutex
	token  string    // guarded by mu
	readAt time.Time // guarded by mu
}

func (f *tokenFile) read(context.Context) (_ string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.token == "" || time.Since(f.readAt) > time.Second {
		f.readAt = time.Now()
		f.token, err = input.Secret(input.ReadSettings(f.path))
	}
	return f.token, err
}
