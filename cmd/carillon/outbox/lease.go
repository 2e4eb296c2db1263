package outbox

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// The active relay has a lease, which is a row in the database. A session's advisory lock would not do: a frozen relay
// would keep it, and PgBouncer would lose it.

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
	db     *database
	holder string
	// renewed is the time just before the last successful acquisition was sent. The term's goroutine writes it.
	renewed atomic.Pointer[time.Time]
}

// The last condition holds after the database's clock was set back.
const acquireSQL = `
UPDATE carillon.lease SET holder = $1, expires_at = clock_timestamp() + make_interval(secs => $2)
WHERE holder = $1 OR expires_at < clock_timestamp() OR expires_at > clock_timestamp() + make_interval(secs => 2 * $2)`

const renewSQL = `UPDATE carillon.lease SET expires_at = clock_timestamp() + make_interval(secs => $2) WHERE holder = $1`

// acquire takes the lease if it is free.
func (l *lease) acquire(ctx context.Context) (bool, error) {
	began := time.Now()
	acquired, err := l.write(ctx, acquireSQL, int(leaseDuration.Seconds()))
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
func (l *lease) write(ctx context.Context, sql string, seconds int) (changed bool, err error) {
	err = l.db.transact(ctx, queryTimeout, func(batch *pgx.Batch) {
		batch.Queue(sql, l.holder, seconds).Exec(func(tag pgconn.CommandTag) error {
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
