package outbox

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/carillon-timers/carillon/client"
)

const (
	// DefaultPoll is the default of Config.Poll.
	DefaultPoll = 50 * time.Millisecond
	// standbyPause is the time between two tries for the lease.
	standbyPause = 250 * time.Millisecond
	// logPause is how long a message that keeps recurring is not logged again.
	logPause = 10 * time.Second
)

// Config says what a relay connects.
type Config struct {
	// Postgres is a connection URL or a list of keyword=value settings, as libpq reads them.
	Postgres string
	// Cluster says how to reach Carillon. Its namespace is not used, because each row names its own.
	Cluster client.Config
	// Namespace, unless it is empty, must be the default namespace of the schema.
	Namespace string
	// Poll is the time between two looks for new rows. It must be above 0.
	Poll   time.Duration
	Logger *slog.Logger
}

// Status is what a relay knows at one moment.
type Status struct {
	// Active is true if this relay has the lease.
	Active bool
	// DatabaseUp and ClusterUp say that the last check succeeded.
	DatabaseUp, ClusterUp bool
	// State is that of the last check. Its backlog means nothing unless DatabaseUp. While the database records no cluster,
	// RecordedCluster is the last that it did record, or else the first that this relay has seen.
	State
	// Cluster is the ID of the cluster that this relay has reached last. It is empty until it has reached one.
	Cluster string
	// Applied, Refused and Deferred count how the sends of this relay have ended.
	Applied, Refused, Deferred int64
}

// ClusterChanged reports whether the relay has reached another cluster than the recorded one, and waits for the operator.
func (s Status) ClusterChanged() bool { return !s.Active && s.Cluster != "" && s.WaitsAt(s.Cluster) }

// Relay carries the rows of one database to one cluster.
type Relay struct {
	config   Config          // set once
	postgres *pgx.ConnConfig // set once
	name     string          // identifies this process in the lease; set once
	// schemaRead is closed when the database has been reached for the first time.
	schemaRead chan struct{}

	mu       sync.Mutex
	status   Status               // guarded by mu
	loggedAt map[string]time.Time // see warn; guarded by mu
}

// New checks a configuration. It connects to nothing yet.
func New(config Config) (*Relay, error) {
	if config.Poll <= 0 {
		return nil, fmt.Errorf("invalid poll interval %v: expected more than 0", config.Poll)
	}
	if err := config.Cluster.Validate(); err != nil {
		return nil, err
	}
	postgres, err := parsePostgres(config.Postgres)
	if err != nil {
		return nil, err
	}
	host, _ := os.Hostname() // the name is unique without it
	return &Relay{
		config:     config,
		postgres:   postgres,
		name:       fmt.Sprintf("%s/%d/%s", host, os.Getpid(), rand.Text()[:8]),
		loggedAt:   map[string]time.Time{},
		schemaRead: make(chan struct{}),
	}, nil
}

// Status returns the relay's current state.
func (r *Relay) Status() Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.status
}

func (r *Relay) update(change func(*Status)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.status)
}

// Run relays until the context ends. Then it finishes the rows in flight, releases the lease and returns nil.
//
// It waits out every outage. It returns an error only for a mistake in the setup that it finds at its start, such as a
// wrong password or a missing schema.
func (r *Relay) Run(ctx context.Context) error {
	r.config.Logger.Info("relay started", "name", r.name, "host", r.postgres.Host, "database", r.postgres.Database)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var databaseErr, clusterErr error
	var wg sync.WaitGroup
	wg.Go(func() {
		defer stop()
		databaseErr = r.watchDatabase(ctx)
	})
	wg.Go(func() {
		defer stop()
		clusterErr = r.watchCluster(ctx)
	})
	wg.Go(func() { r.compete(ctx) })
	wg.Wait()
	r.config.Logger.Info("relay stopped")
	return errors.Join(databaseErr, clusterErr)
}

// compete tries for the lease, and runs a term whenever it gets it. A relay that cannot reach the cluster, or whose token
// does not suit, leaves the lease to the others.
func (r *Relay) compete(ctx context.Context) {
	db := &database{config: r.postgres, namespace: r.config.Namespace}
	defer db.close()
	standsBy := false
	for sleep(ctx, standbyPause) {
		status := r.Status()
		if !status.DatabaseUp || !status.ClusterUp {
			continue
		}
		held := &lease{db: db, relay: r.name, cluster: status.Cluster}
		acquired, err := held.acquire(context.WithoutCancel(ctx), status.RecordedCluster)
		switch {
		case err != nil:
			r.warn("failed to acquire the lease", "error", err)
		case acquired:
			r.runTerm(ctx, db, held)
			standsBy = false
		case status.ClusterChanged():
			r.warn("cluster changed; "+ResumeHint, "cluster", status.Cluster, "recorded_cluster", status.RecordedCluster)
			standsBy = false
		case !standsBy:
			r.config.Logger.Info("relay stands by; another has the lease")
			standsBy = true
		}
	}
}

func (r *Relay) runTerm(ctx context.Context, db *database, held *lease) {
	r.update(func(s *Status) { s.Active = true })
	r.config.Logger.Info("relay is active", "cluster", held.cluster)
	err := newTerm(r, db, held).run(ctx)
	r.update(func(s *Status) { s.Active = false })
	if err != nil {
		r.config.Logger.Warn("relay is no longer active", "error", err)
	}
	if err := held.release(context.WithoutCancel(ctx)); err != nil {
		r.warn("failed to release the lease", "error", err)
	}
}

// warn logs a message, unless it has been logged within logPause.
func (r *Relay) warn(message string, attributes ...any) {
	r.mu.Lock()
	recent := time.Since(r.loggedAt[message]) < logPause
	if !recent {
		r.loggedAt[message] = time.Now()
	}
	r.mu.Unlock()
	if !recent {
		r.config.Logger.Warn(message, attributes...)
	}
}

// sleep waits, and reports whether the context is still alive.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
