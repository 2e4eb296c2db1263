package outbox

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// The active relay has a lease, which is a row in the database. A session's advisory lock would not do: a frozen relay
// would keep it, and PgBouncer would lose it.
//
// The holder is a relay for one cluster, written "RELAY cluster=ID". It stays in the row when the lease lapses, and so
// records where the rows go. A column for that would protect nobody until the schema's owner has added it.

const (
	// leaseDuration is how long the others wait for a relay that has died.
	leaseDuration = 5 * time.Second
	// leaseMargin is how much earlier the holder counts its lease as lapsed. It gives the last requests time to arrive.
	leaseMargin = time.Second
	renewPause  = time.Second
)

var errLeaseLost = errors.New("the lease has lapsed")

// lease is one tenure of the lease. Once it has lapsed it stays so.
type lease struct {
	db *database
	// relay is the name of this relay, and cluster the ID of the only cluster that it may send to.
	relay, cluster string
	// renewed is the time just before the last successful acquisition was sent. The term's goroutine writes it.
	renewed atomic.Pointer[time.Time]
}

const clusterMark = " cluster="

func holderOf(relay, cluster string) string { return relay + clusterMark + cluster }

// recordedClusterSQL is empty in a new schema, and after a relay of an older version has had the lease.
const recordedClusterSQL = `split_part(holder, '` + clusterMark + `', 2)`

// heldSQL has an upper bound, twice leaseDuration, because the database's clock may have been set back.
const heldSQL = `expires_at BETWEEN clock_timestamp() AND clock_timestamp() + interval '10 seconds'`

const leaseStateSQL = `
SELECT ` + recordedClusterSQL + `, CASE WHEN ` + heldSQL + ` THEN split_part(holder, '` + clusterMark + `', 1) ELSE '' END
FROM carillon.lease`

const acquireSQL = `
UPDATE carillon.lease SET holder = $1, expires_at = clock_timestamp() + make_interval(secs => $2)
WHERE (holder = $1 OR NOT (` + heldSQL + `)) AND coalesce(nullif(` + recordedClusterSQL + `, ''), $4) = $3`

const renewSQL = `UPDATE carillon.lease SET expires_at = clock_timestamp() + make_interval(secs => $2) WHERE holder = $1`

// acquire takes the lease if it is free, and is for this cluster. If it records no cluster, the remembered one counts.
func (l *lease) acquire(ctx context.Context, remembered string) (bool, error) {
	began := time.Now()
	acquired, err := l.write(ctx, acquireSQL, int(leaseDuration.Seconds()), l.cluster, remembered)
	if acquired {
		l.renewed.Store(&began)
	}
	return acquired, err
}

func (l *lease) renewAt() time.Time { return l.renewed.Load().Add(renewPause) }

// keep renews the lease when that is due. It fails if the lease has lapsed.
func (l *lease) keep(ctx context.Context) error {
	began := time.Now()
	if !l.valid() {
		return errLeaseLost
	}
	if began.Before(l.renewAt()) {
		return nil
	}
	renewed, err := l.write(ctx, renewSQL, int(leaseDuration.Seconds()))
	switch {
	case err != nil:
		return err
	case !renewed || !l.valid():
		return errLeaseLost
	}
	l.renewed.Store(&began)
	return nil
}

// release lets another relay take over at once.
func (l *lease) release(ctx context.Context) error {
	_, err := l.write(ctx, renewSQL, 0)
	return err
}

// write runs a statement that gives the lease so many seconds, and reports whether it changed the row.
func (l *lease) write(ctx context.Context, sql string, seconds int, more ...any) (changed bool, err error) {
	args := append([]any{holderOf(l.relay, l.cluster), seconds}, more...)
	err = l.db.transact(ctx, queryTimeout, func(batch *pgx.Batch) {
		batch.Queue(sql, args...).Exec(func(tag pgconn.CommandTag) error {
			changed = tag.RowsAffected() == 1
			return nil
		})
	})
	return changed && err == nil, err
}

// valid asks both clocks: the monotonic one stands still while the machine is suspended, and the wall clock can be set back.
func (l *lease) valid() bool {
	now, renewed := time.Now(), *l.renewed.Load()
	return max(now.Sub(renewed), now.Round(0).Sub(renewed)) < leaseDuration-leaseMargin
}

// dial opens a connection to Carillon that works only while the lease is valid.
//
// A relay that wakes from a freeze has requests in the queues of the SDK and of gRPC, and another relay may have sent later
// rows meanwhile. Cancelling a context would race with the goroutines that empty those queues. So the check is made at the
// last possible place, before each write to the socket.
func (l *lease) dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	return fencedConn{Conn: conn, lease: l}, nil
}

// intercept makes each call name its cluster. The SDK reconnects by itself, and a proxy keeps its connections, so only the
// node that gets a call can tell in time that it belongs to another cluster.
//
// It also asks the node to refuse a timer in a deleted namespace: the application would never see the warning.
func (l *lease) intercept(ctx context.Context, method string, request, response any, conn *grpc.ClientConn,
	invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	ctx = metadata.AppendToOutgoingContext(ctx, carillonv1.HeaderCluster, l.cluster, carillonv1.HeaderNoReuse, "1")
	return invoke(ctx, method, request, response, conn, options...)
}

type fencedConn struct {
	net.Conn
	lease *lease
}

func (c fencedConn) Write(b []byte) (int, error) {
	if !c.lease.valid() {
		return 0, errLeaseLost
	}
	return c.Conn.Write(b)
}
