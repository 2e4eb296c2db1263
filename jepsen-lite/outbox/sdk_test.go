package outbox

import (
	"context"
	"database/sql"
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/carillon-timers/carillon/client"
)

// The helper of each SDK takes each driver through the same steps. In a committed transaction it schedules DRIVER/kept,
// touches DRIVER/touched, and schedules and cancels DRIVER/cancelled. In another it schedules DRIVER/lost and rolls back.

const trickyPayload = `it's "100%s" $1 ?`

func (s *site) expectTimersOf(drivers ...string) {
	s.t.Helper()
	s.awaitEmpty()
	timers := s.timers(s.name + "-sdk")
	var want []string
	for _, driver := range drivers {
		want = append(want, driver+"/kept", driver+"/touched")
		kept := timers[driver+"/kept"]
		if string(kept.Payload) != trickyPayload || kept.Retry.MaxAttempts != 3 || time.Until(kept.Due) < 50*time.Minute {
			s.t.Errorf("%s: got %+v", driver, kept.Timer)
		}
		if timers[driver+"/touched"].Bound.IsZero() {
			s.t.Errorf("%s: the touch has lost its maximum wait", driver)
		}
	}
	slices.Sort(want)
	if got := slices.Sorted(maps.Keys(timers)); !slices.Equal(got, want) {
		s.t.Errorf("got %q, want %q; refused: %q", got, want, s.texts("SELECT message FROM carillon.refusals"))
	}
}

// run runs a program from the root of the repository, and returns what it prints.
func (s *site) run(namespace, program string, args ...string) string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	root, err := filepath.Abs("../..")
	must(s.t, err)
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = root
	cmd.Env = append(os.Environ(),
		"DATABASE_URL="+s.url(),
		"CARILLON_URL="+s.cluster.Nodes[0].HTTP,
		"CARILLON_NAMESPACE="+namespace,
		"PAYLOAD="+trickyPayload,
		"PYTHONPATH=client/python",
		"PYTHONDONTWRITEBYTECODE=1",
		"NODE_PATH="+filepath.Join(root, "bin/tools/usr/share/nodejs"), // where .ci/tools puts node-postgres
	)
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s: %v\n%s", args, err, out)
	}
	return string(out)
}

func TestGoHelper(t *testing.T) {
	s := newSharedSite(t)
	s.startRelay()
	ctx := t.Context()
	db, err := sql.Open("pgx", s.url())
	must(t, err)
	defer db.Close()
	steps := func(driver string, outbox client.Outbox, commit bool) {
		outbox = outbox.In(s.name + "-sdk")
		timer := func(name string) client.Timer {
			return client.Timer{ID: driver + "/" + name, After: time.Hour, Queue: "q"}
		}
		if !commit {
			must(t, outbox.Schedule(ctx, timer("lost")))
			return
		}
		kept := timer("kept")
		must(t, outbox.Schedule(ctx, kept)) // the next one replaces it
		kept.Payload = []byte(trickyPayload)
		kept.Retry.MaxAttempts = 3
		must(t, outbox.Schedule(ctx, kept))
		must(t, outbox.Touch(ctx, timer("touched"), client.Touch{MaxWait: 2 * time.Hour}))
		must(t, outbox.Schedule(ctx, timer("cancelled")))
		must(t, outbox.Cancel(ctx, driver+"/cancelled"))
		own := timer("own")
		own.RequestID = "r"
		if _, ok := errors.AsType[*client.InvalidError](outbox.Schedule(ctx, own)); !ok {
			t.Errorf("%s: a request ID is not refused", driver)
		}
	}
	for _, commit := range []bool{true, false} {
		sqlTx, err := db.BeginTx(ctx, nil)
		must(t, err)
		pgxTx, err := s.db.Begin(ctx)
		must(t, err)
		steps("sql", client.SQLOutbox(sqlTx), commit)
		steps("pgx", client.PgxOutbox(pgxTx), commit)
		if commit {
			must(t, sqlTx.Commit())
			must(t, pgxTx.Commit(ctx))
		} else {
			must(t, sqlTx.Rollback())
			must(t, pgxTx.Rollback(ctx))
		}
	}
	s.expectTimersOf("sql", "pgx")
}

func TestPythonHelper(t *testing.T) {
	s := newSharedSite(t)
	s.startRelay()
	s.run(s.name+"-sdk", *python, "client/python/tests/outbox_drivers.py")
	s.expectTimersOf("psycopg2", "psycopg2-cursor", "psycopg", "psycopg-async", "asyncpg")
}

func TestJavaScriptHelper(t *testing.T) {
	s := newSharedSite(t)
	s.startRelay()
	s.run(s.name+"-sdk", "node", "client/js/test/outbox-driver.mjs")
	s.expectTimersOf("pg")
}

func TestExample(t *testing.T) {
	s := newSharedSite(t)
	s.startRelay()
	const want = "order 1 is paid\norder 3 is expired\n"
	if got := s.run(s.name, *python, "client/python/examples/checkout.py"); !strings.HasSuffix(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if timers := s.timers(s.name); len(timers) > 0 {
		t.Errorf("these are left: %v", timers)
	}
}
