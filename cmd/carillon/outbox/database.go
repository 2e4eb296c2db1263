package outbox

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

const (
	// queryTimeout is that of the lease: a term whose query takes longer is over anyway.
	queryTimeout = leaseDuration
	// countTimeout allows for a backlog of many millions of rows.
	countTimeout = 30 * time.Second
)

// parsePostgres reads connection settings. Its errors never repeat them, because they may have a password.
func parsePostgres(settings string) (*pgx.ConnConfig, error) {
	const invalid = "invalid PostgreSQL address: "
	settings = strings.TrimSpace(settings)
	if hasStrayAtSign(settings) {
		return nil, errors.New(invalid + "in a password, write @ / ? # as %40 %2F %3F %23, or use $PGPASSWORD")
	}
	config, err := pgx.ParseConfig(settings)
	if fileErr, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, fmt.Errorf(invalid+"%w", fileErr)
	}
	if err != nil {
		return nil, errors.New(invalid + "expected postgres://USER:PASSWORD@HOST:PORT/DATABASE?sslmode=verify-full, " +
			"or settings such as host=HOST user=USER; in a URL, write % as %25")
	}
	// The simple protocol sends a whole transaction as one message, which the server runs only once it is complete. So a
	// relay that freezes or is cut off holds no lock. It also leaves nothing in the session, which suits PgBouncer.
	config.DefaultQueryExecMode = pgx.QueryExecModeSimpleProtocol
	config.RuntimeParams["client_encoding"] = "UTF8"
	if config.RuntimeParams["application_name"] == "" {
		config.RuntimeParams["application_name"] = "carillon outbox"
	}
	if config.ConnectTimeout == 0 {
		config.ConnectTimeout = 2 * time.Second // for each host, so that a silent one leaves time for the next
	}
	if config.ValidateConnect == nil {
		config.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite
	}
	return config, nil
}

// hasStrayAtSign reports a URL whose password seems to have a character that ends it early. The rest of the password
// would pass for the host or the database, and appear in errors.
func hasStrayAtSign(settings string) bool {
	scheme, rest, _ := strings.Cut(settings, "://")
	if scheme != "postgres" && scheme != "postgresql" {
		return false
	}
	end := strings.IndexAny(rest, "@/?#")
	return end >= 0 && strings.Contains(rest[:end], ":") && strings.Contains(rest[end+1:], "@")
}

// errSchema begins the errors of a database that is not set up for this relay.
var errSchema = errors.New("the outbox schema does not suit this relay")

// isDatabaseMistake reports whether an error comes from the setup rather than from an outage.
func isDatabaseMistake(err error) bool {
	if failure, ok := errors.AsType[*pgconn.PgError](err); ok {
		const wrongLogin, noDatabase, noAccess = "28", "3D", "42" // classes of SQLSTATE
		class := failure.Code[:min(2, len(failure.Code))]
		return class == wrongLogin || class == noDatabase || class == noAccess
	}
	return errors.Is(err, errSchema)
}

// database is a connection that is opened when it is needed, and closed after an error. It is for one goroutine.
type database struct {
	config    *pgx.ConnConfig
	namespace string // see Config.Namespace
	conn      *pgx.Conn
}

func (db *database) close() {
	if db.conn == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = db.conn.Close(ctx) // the socket is closed in any case
	db.conn = nil
}

// transact runs the statements that queue adds as one transaction, in one round trip.
func (db *database) transact(ctx context.Context, timeout time.Duration, queue func(*pgx.Batch)) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := db.connect(ctx)
	if err == nil {
		batch := &pgx.Batch{}
		batch.Queue("BEGIN ISOLATION LEVEL READ COMMITTED")
		// A deletion that a crash undoes would be sent again, perhaps after a later row of its key.
		batch.Queue("SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'")
		batch.Queue("SET LOCAL jit = off")
		queue(batch)
		batch.Queue("COMMIT")
		err = db.conn.SendBatch(ctx, batch).Close()
	}
	if err != nil {
		db.close()
	}
	return err
}

func (db *database) connect(ctx context.Context) (err error) {
	if db.conn != nil {
		return nil
	}
	db.conn, err = pgx.ConnectConfig(ctx, db.config)
	if failure, ok := errors.AsType[*pgconn.PgError](err); ok && isDatabaseMistake(failure) {
		// The whole error would begin with the attempts that do not matter, such as the one with TLS.
		return fmt.Errorf("connect to the database %q as %q: %w", db.config.Database, db.config.User, failure)
	}
	if err != nil {
		return err
	}
	return db.checkSchema(ctx)
}

const checkSchemaSQL = `
SELECT version, default_namespace, (
	SELECT coalesce(string_agg(privilege || ' on carillon.' || name, ', '), '')
	FROM (VALUES
		('SELECT', 'outbox'), ('UPDATE', 'outbox'), ('DELETE', 'outbox'), ('INSERT', 'refusals'),
		('SELECT', 'lease'), ('UPDATE', 'lease')
	) AS needed (privilege, name)
	WHERE NOT has_table_privilege('carillon.' || name, privilege)
) FROM carillon.settings`

func (db *database) checkSchema(ctx context.Context) error {
	const undefinedTable, permissionDenied = "42P01", "42501"
	const grantHint = "run the GRANT statements at the top of carillon outbox --print-sql"
	var version int
	var namespace, lacking string
	err := db.conn.QueryRow(ctx, checkSchemaSQL).Scan(&version, &namespace, &lacking)
	failure, _ := errors.AsType[*pgconn.PgError](err)
	switch {
	case errors.Is(err, pgx.ErrNoRows), failure != nil && failure.Code == undefinedTable:
		return fmt.Errorf("%w: it is missing; run the SQL of carillon outbox --print-sql in this database", errSchema)
	case failure != nil && failure.Code == permissionDenied:
		return fmt.Errorf("%w: the role %s gets %q; %s", errSchema, db.config.User, failure.Message, grantHint)
	case err != nil:
		return err
	case version != schemaVersion:
		return fmt.Errorf("%w: it has version %d, expected %d", errSchema, version, schemaVersion)
	case lacking != "":
		return fmt.Errorf("%w: the role %s lacks %s; %s", errSchema, db.config.User, lacking, grantHint)
	case db.namespace != "" && db.namespace != namespace:
		return fmt.Errorf("%w: its default namespace is %q, not %q; to change that, run the SQL of "+
			"carillon outbox --print-sql --namespace %s", errSchema, namespace, db.namespace, db.namespace)
	}
	return nil
}

// Backlog describes the rows that have not reached Carillon yet.
type Backlog struct {
	// Rows counts all of them, and Waiting those that wait for another attempt.
	Rows, Waiting int64
	// OldestAge is 0 if there are none.
	OldestAge time.Duration
}

const backlogSQL = `
SELECT count(*), count(retry_at), greatest(0, extract(epoch FROM clock_timestamp() - min(created_at)))::float8
FROM carillon.outbox`

func (db *database) survey(ctx context.Context) (s State, err error) {
	var age float64
	err = db.transact(ctx, countTimeout, func(batch *pgx.Batch) {
		batch.Queue(backlogSQL).QueryRow(func(row pgx.Row) error { return row.Scan(&s.Rows, &s.Waiting, &age) })
		batch.Queue("SELECT default_namespace FROM carillon.settings").QueryRow(func(row pgx.Row) error {
			return row.Scan(&s.DefaultNamespace)
		})
		batch.Queue(leaseStateSQL).QueryRow(func(row pgx.Row) error { return row.Scan(&s.RecordedCluster, &s.ActiveRelay) })
	})
	s.OldestAge = seconds(age)
	return s, err
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }
