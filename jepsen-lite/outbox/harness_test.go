package outbox

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
	"github.com/carillon-timers/carillon/jepsen-lite/poll"
)

var (
	binary   = flag.String("binary", "", "the carillon to test; without it the tests are skipped")
	python   = flag.String("python", "python3", "a Python that has psycopg, psycopg2 and asyncpg")
	duration = flag.Duration("for", 0, "repeat the faults for so long")
)

// patience bounds every wait. It only ends a test that has failed already.
const patience = 60 * time.Second

// shared are the servers of the tests that break nothing. Each such test has its own database and namespace.
var shared struct {
	once     sync.Once
	err      error
	postgres *local.Postgres
	cluster  *local.Cluster
	dir      string
}

func TestMain(m *testing.M) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "CARILLON_") || strings.HasPrefix(name, "PG") {
			os.Unsetenv(name) // the tests reach only the servers that they start
		}
	}
	code := m.Run()
	if shared.postgres != nil {
		shared.postgres.Remove()
	}
	if shared.cluster != nil {
		shared.cluster.Kill()
	}
	if err := os.RemoveAll(shared.dir); err != nil {
		log.Print(err)
	}
	os.Exit(code)
}

func startShared() (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	shared.dir, err = os.MkdirTemp("", "carillon-outbox-")
	if err != nil {
		return err
	}
	shared.cluster, err = local.NewCluster(*binary, shared.dir, 1, 4, "--copies", "1")
	if err != nil {
		return err
	}
	if err := shared.cluster.Start(); err != nil {
		return err
	}
	shared.postgres, err = local.StartPostgres(ctx, "fsync=off")
	return errors.Join(err, shared.cluster.WaitReady(ctx))
}

func needBinary(t testing.TB) {
	t.Helper()
	if *binary == "" {
		t.Skip("make outbox runs this: it needs -binary and PostgreSQL")
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// poller watches other processes.
var poller = poll.Every(50 * time.Millisecond).For(patience)

func startPostgres(t testing.TB, settings ...string) *local.Postgres {
	t.Helper()
	postgres, err := local.StartPostgres(t.Context(), settings...)
	must(t, err)
	t.Cleanup(postgres.Remove)
	return postgres
}

func planCluster(t testing.TB, nodes, shards int, flags ...string) *local.Cluster {
	t.Helper()
	cluster, err := local.NewCluster(*binary, t.TempDir(), nodes, shards, flags...)
	must(t, err)
	t.Cleanup(cluster.Kill)
	return cluster
}

func startCluster(t testing.TB, cluster *local.Cluster) *local.Cluster {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	must(t, cluster.Start())
	must(t, cluster.WaitReady(ctx))
	return cluster
}

// site is a database with the outbox, and the cluster that it feeds.
type site struct {
	t        testing.TB
	postgres *local.Postgres
	cluster  *local.Cluster
	// name is that of the database, and of its default namespace.
	name string
	db   *pgx.Conn
}

// newSharedSite makes the test parallel, and gives it a site on the shared servers.
func newSharedSite(t *testing.T) *site {
	t.Helper()
	needBinary(t)
	t.Parallel()
	shared.once.Do(func() { shared.err = startShared() })
	must(t, shared.err)
	return newSite(t, shared.postgres, shared.cluster)
}

func newSite(t testing.TB, postgres *local.Postgres, cluster *local.Cluster) *site {
	t.Helper()
	s := &site{t: t, postgres: postgres, cluster: cluster, name: "postgres"}
	name := strings.ToLower(regexp.MustCompile(`\W`).ReplaceAllString(t.Name(), ""))
	name = name[:min(len(name), 40)] + strconv.FormatInt(time.Now().UnixMicro(), 36)
	_, err := s.connect().Exec(t.Context(), "CREATE DATABASE "+name)
	must(t, err)
	s.name = name
	s.db = s.connect()
	s.createSchema("--namespace", name)
	return s
}

func (s *site) createSchema(flags ...string) {
	s.t.Helper()
	sql, err := exec.Command(*binary, append([]string{"outbox", "--print-sql"}, flags...)...).Output()
	must(s.t, err)
	s.exec(string(sql))
}

func (s *site) url() string { return s.postgres.URL(s.name) }

func (s *site) connect() *pgx.Conn {
	s.t.Helper()
	conn, err := pgx.Connect(s.t.Context(), s.url())
	must(s.t, err)
	s.t.Cleanup(func() { conn.Close(context.Background()) })
	return conn
}

func (s *site) exec(sql string, args ...any) {
	s.t.Helper()
	_, err := s.db.Exec(s.t.Context(), sql, args...)
	must(s.t, err)
}

// texts returns the first column of a query.
func (s *site) texts(sql string, args ...any) []string {
	s.t.Helper()
	rows, _ := s.db.Query(s.t.Context(), sql, args...) // CollectRows returns the error
	texts, err := pgx.CollectRows(rows, pgx.RowTo[string])
	must(s.t, err)
	return texts
}

func (s *site) count(from string) (n int) {
	s.t.Helper()
	must(s.t, s.db.QueryRow(s.t.Context(), "SELECT count(*) FROM "+from).Scan(&n))
	return n
}

func (s *site) awaitEmpty() {
	s.t.Helper()
	poller.Until(s.t, "the outbox is empty", func() bool { return s.count("carillon.outbox") == 0 })
}

func (s *site) dial(namespace string) *client.Client {
	s.t.Helper()
	config := client.Config{Addrs: s.cluster.Addrs(), Namespace: namespace, Logger: slog.New(slog.DiscardHandler)}
	c, err := client.Dial(s.t.Context(), config)
	must(s.t, err)
	s.t.Cleanup(func() { c.Close() })
	return c
}

// timers returns the unfinished timers of a namespace by their IDs.
func (s *site) timers(namespace string) map[string]client.TimerStatus {
	s.t.Helper()
	timers := map[string]client.TimerStatus{}
	for timer, err := range s.dial(namespace).List(s.t.Context(), client.ListQuery{}) {
		must(s.t, err)
		timers[timer.ID] = timer
	}
	return timers
}

// relay is one carillon outbox.
type relay struct {
	local.Process
	http string
}

func (s *site) startRelay() *relay { return s.startRelayAt(s.url()) }

func (s *site) startRelayAt(url string, flags ...string) *relay {
	s.t.Helper()
	ports, err := local.FreePorts(1)
	must(s.t, err)
	r := &relay{http: fmt.Sprint("127.0.0.1:", ports[0])}
	r.Name = "relay"
	r.Path = *binary
	r.Log = filepath.Join(s.t.TempDir(), "relay.log")
	addrs := strings.Join(s.cluster.Addrs(), ",")
	r.Args = append([]string{"outbox", "--postgres", url, "--addr", addrs, "--http", r.http}, flags...)
	must(s.t, r.Start())
	s.t.Cleanup(func() {
		r.Kill()
		if s.t.Failed() {
			s.t.Logf("the relay at %s logged:\n%s", r.http, r.logged())
		}
	})
	return r
}

func (r *relay) logged() string {
	text, _ := os.ReadFile(r.Log) // an empty text fails whoever expects more
	return string(text)
}

// get returns the body of a page, or "" if the relay does not respond.
func (r *relay) get(path string) string {
	response, err := (&http.Client{Timeout: time.Second}).Get("http://" + r.http + path)
	if err != nil {
		return ""
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body) // as above
	return strings.TrimSpace(string(body))
}

func (r *relay) isActive() bool { return r.get("/readyz") == "active" }

// metric returns the value of a series, or -1 if it is absent.
func (r *relay) metric(series string) float64 {
	for line := range strings.Lines(r.get("/metrics")) {
		if text, ok := strings.CutPrefix(line, "carillon_outbox_"+series+" "); ok {
			value, _ := strconv.ParseFloat(strings.TrimSpace(text), 64) // Prometheus's library has written it
			return value
		}
	}
	return -1
}
