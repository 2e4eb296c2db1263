package outbox

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

const inAnHour = `'{"in":"1h","queue":"q"}'`

func TestARefusedRowHoldsUpNoOther(t *testing.T) {
	s := newSharedSite(t)
	s.exec(`SELECT carillon.schedule('a', '{"cron":"61 * * * *","queue":"q"}');
		SELECT carillon.schedule('a', '{"in":"1h","queue":"q","text":"second"}');
		SELECT carillon.schedule('a', '{"in":"1h","queue":"q","ifExists":"fail"}');
		SELECT carillon.schedule('b', '{"in":"1h","expires":"2040-01-31 08:00 Europe/Berln","queue":"q"}');
		SELECT carillon.cancel('unknown')`)
	r := s.startRelay()
	s.awaitEmpty()
	got := s.texts("SELECT concat_ws(' ', id, reason, message) FROM carillon.refusals ORDER BY created_at")
	want := []string{
		`a INVALID_FIELD schedule "a": invalid cron "61 * * * *"`,
		"a TIMER_ALREADY_EXISTS",
		`b INVALID_FIELD invalid expires "2040-01-31 08:00 Europe/Berln"`,
	}
	if !slices.EqualFunc(got, want, strings.HasPrefix) {
		t.Errorf("got the refusals %q, want %q", got, want)
	}
	if timers := s.timers(s.name); len(timers) != 1 || string(timers["a"].Payload) != "second" {
		t.Errorf("got %v", timers)
	}
	poller.Until(t, "the refusals are counted", func() bool { return r.metric(`sends_total{result="refused"}`) == 3 })
}

// More rows wait than the relay ever has in flight, and all of them come before the rows that can pass.
func TestAFullNamespaceHoldsUpNoOther(t *testing.T) {
	s := newSharedSite(t)
	const rows = 4000
	c := s.dial(s.name)
	_, err := c.CreateNamespace(t.Context(), s.name, client.NamespaceSettings{MaxTimers: new(int64(1))})
	must(t, err)
	_, err = c.Schedule(t.Context(), client.Timer{ID: "first", After: time.Hour, Queue: "q"})
	must(t, err)
	s.exec(fmt.Sprintf("SELECT carillon.schedule('t' || n, %s) FROM generate_series(1, %d) n", inAnHour, rows))
	s.exec("SELECT carillon.cancel('t1'), carillon.schedule('x', "+inAnHour+", $1)", s.name+"-other")
	s.exec(`SELECT carillon.schedule('first', '{"in":"2h","queue":"q"}')`)
	r := s.startRelay()

	poller.Until(t, "only the rows that need the quota are left", func() bool {
		return r.metric("waiting_rows") == rows-1 && r.metric("rows") == rows-1
	})
	if age := r.metric("oldest_row_age_seconds"); age <= 0 {
		t.Errorf("the oldest row has the age %v", age)
	}
	if n := s.count("carillon.outbox WHERE last_error LIKE '%limit reached%'"); n == 0 {
		t.Errorf("the rows wait with %q", s.texts("SELECT DISTINCT last_error FROM carillon.outbox LIMIT 3"))
	}

	_, err = c.UpdateNamespace(t.Context(), s.name, client.NamespaceSettings{MaxTimers: new(int64(0))})
	must(t, err)
	s.awaitEmpty()
	n, err := c.Count(t.Context(), client.CountQuery{})
	if n != rows || err != nil || s.count("carillon.refusals") > 0 { // t1 is cancelled, and first is there
		t.Errorf("got %d timers, %v, and %d refusals; want %d timers", n, err, s.count("carillon.refusals"), rows)
	}
}

// Once the deletion had ended, the rows of the namespace became timers again, now without its quota.
func TestRowsOfADeletedNamespaceAreRefused(t *testing.T) {
	s := newSharedSite(t)
	admin := s.dial(s.name)
	s.exec("SELECT carillon.schedule('before', " + inAnHour + ")")
	_, err := admin.DeleteNamespace(t.Context(), s.name)
	must(t, err)
	poller.Until(t, "the deletion has ended", func() bool {
		all, err := admin.Namespaces(t.Context())
		must(t, err)
		return !slices.ContainsFunc(all, func(ns client.Namespace) bool { return ns.Name == s.name })
	})
	s.exec("SELECT carillon.touch('after', " + inAnHour + "), carillon.cancel('other')")
	s.startRelay()
	s.awaitEmpty()
	s.expectTimers()
	got := s.texts("SELECT id FROM carillon.refusals WHERE message LIKE '%it was deleted%' ORDER BY id")
	if !slices.Equal(got, []string{"after", "before"}) {
		t.Errorf("got the refusals %q", got)
	}

	_, err = admin.CreateNamespace(t.Context(), s.name, client.NamespaceSettings{})
	must(t, err)
	s.exec("SELECT carillon.schedule('again', " + inAnHour + ")")
	s.awaitEmpty()
	s.expectTimers("again")
}

// More rows are locked than one query looks at. Half of them are new, and half have waited.
func TestLockedRowsHoldUpNoOther(t *testing.T) {
	s := newSharedSite(t)
	const rows = 2200
	s.exec(fmt.Sprintf("SELECT carillon.schedule('t' || n, %s) FROM generate_series(1, %d) n", inAnHour, rows))
	s.exec("UPDATE carillon.outbox SET retry_at = now() WHERE seq % 2 = 0")
	giveUp, err := s.connect().Begin(t.Context())
	must(t, err)
	_, err = giveUp.Exec(t.Context(), "DELETE FROM carillon.outbox")
	must(t, err)
	s.exec(`SELECT carillon.schedule('t1', '{"in":"1h","queue":"q","text":"behind"}')`)
	s.exec("SELECT carillon.schedule('new', " + inAnHour + "), carillon.schedule('waited', " + inAnHour + ")")
	s.exec("UPDATE carillon.outbox SET retry_at = now() WHERE id = 'waited'")
	r := s.startRelay()
	poller.Until(t, "the other IDs have passed", func() bool {
		return s.count("carillon.outbox") == rows+1 && s.count("carillon.outbox WHERE last_error LIKE '%locked%'") == 1
	})
	must(t, giveUp.Commit(t.Context()))
	s.awaitEmpty()
	if timers := s.timers(s.name); len(timers) != 3 || string(timers["t1"].Payload) != "behind" {
		t.Errorf("got %d timers, want new, waited and the second t1", len(timers))
	}
	if strings.Contains(r.logged(), "no longer active") {
		t.Error("the relay has lost the lease")
	}
}

func TestADeadShardHoldsUpNoOther(t *testing.T) {
	s := newSharedSite(t)
	const shardCount = 6
	s.cluster = startCluster(t, planCluster(t, 3, shardCount, "--copies", "1"))
	c := s.dial(s.name)
	shards, err := c.Shards(t.Context())
	must(t, err)
	victim := s.cluster.Nodes[2]
	stranded := 0
	for n := range 300 {
		if shards[carillonv1.ShardOf(s.name, fmt.Sprint("t", n), shardCount)].Leader == victim.Name {
			stranded++
		}
	}
	victim.Kill()
	s.startRelay()
	s.exec("SELECT carillon.schedule('t' || n, " + inAnHour + ") FROM generate_series(0, 299) n")
	poller.Until(t, "only the rows of the dead node wait", func() bool {
		return stranded > 0 && s.count("carillon.outbox") == stranded && s.count("carillon.outbox WHERE attempts = 0") == 0
	})
	startCluster(t, s.cluster)
	s.awaitEmpty()
	if n := len(s.timers(s.name)); n != 300 {
		t.Errorf("got %d timers, want 300", n)
	}
}

func TestAStoppedRelayReleasesTheLease(t *testing.T) {
	s := newSharedSite(t)
	r := s.startRelay()
	poller.Until(t, "the relay is active", r.isActive)
	r.Stop()
	if s.count("carillon.lease WHERE expires_at > clock_timestamp()") > 0 || !strings.Contains(r.logged(), "relay stopped") {
		t.Error("the relay has kept the lease")
	}
}

func TestTLSAndTokens(t *testing.T) {
	s := newSharedSite(t)
	s.cluster = planCluster(t, 1, 1, "--copies", "1")
	certs, adminToken, err := s.cluster.Lock(t.TempDir())
	must(t, err)
	startCluster(t, s.cluster)
	admin, err := client.Dial(t.Context(), client.Config{Addrs: s.cluster.Addrs(), TLS: certs, Token: adminToken})
	must(t, err)
	defer admin.Close()
	issue := func(file string, wanted client.Token) {
		token, err := admin.CreateToken(t.Context(), wanted)
		must(t, err)
		must(t, os.WriteFile(file, []byte(token.Secret), 0o600))
	}
	schedule, own := []string{"schedule"}, []string{s.name}
	for want, token := range map[string]client.Token{
		"which is the schema's default": {Name: "tenant", Roles: schedule, Namespaces: []string{"other"}},
		"needs the role schedule":       {Name: "reader", Roles: []string{"read"}, Namespaces: own},
	} {
		file := filepath.Join(t.TempDir(), "token")
		issue(file, token)
		r := s.startRelayAt(s.url(), "--tls", certs, "--token-file", file)
		poller.Until(t, "the relay ends", func() bool { return !r.Up() })
		if log := r.logged(); !strings.Contains(log, want) || strings.Contains(log, "relay is active") {
			t.Errorf("got %q, want %q", log, want)
		}
	}

	// A token that does not suit is not the fault of a row.
	file := filepath.Join(t.TempDir(), "token")
	issue(file, client.Token{Name: "first", Roles: schedule, Namespaces: own, Prefix: "own"})
	r := s.startRelayAt(s.url(), "--tls", certs, "--token-file", file)
	s.exec("SELECT carillon.schedule('foreign', " + inAnHour + ", 'other'), carillon.schedule('own', " + inAnHour + ")")
	poller.Until(t, "only the row of the other namespace waits", func() bool {
		return s.count("carillon.outbox") == 1 && s.count("carillon.outbox WHERE last_error LIKE '%token%'") == 1
	})
	_, err = admin.RevokeToken(t.Context(), "first")
	must(t, err)
	s.exec("SELECT carillon.schedule('later', " + inAnHour + ")")
	poller.Until(t, "the relay is not ready", func() bool { return r.get("/readyz") == "cluster unavailable" })
	issue(file, client.Token{Name: "second", Roles: schedule, Namespaces: []string{s.name, "other"}})
	s.awaitEmpty()
	if got := s.texts("SELECT message FROM carillon.refusals"); len(got) > 0 {
		t.Errorf("got the refusals %q", got)
	}
}

func TestARelayIsNotReadyWithoutAMajority(t *testing.T) {
	s := newSharedSite(t)
	s.cluster = startCluster(t, planCluster(t, 3, 1))
	r := s.startRelay()
	poller.Until(t, "the relay is active", r.isActive)
	s.cluster.Nodes[1].Kill()
	s.cluster.Nodes[2].Kill()
	poller.Until(t, "the relay is not ready", func() bool {
		return r.get("/readyz") == "cluster unavailable" && r.metric("cluster_up") == 0
	})
	startCluster(t, s.cluster)
	poller.Until(t, "the relay is active again", r.isActive)
}

func TestAMistakeInTheSetupEndsTheRelay(t *testing.T) {
	s := newSharedSite(t)
	s.exec(fmt.Sprintf(`CREATE ROLE %[1]s LOGIN PASSWORD 'hunter2'; GRANT USAGE ON SCHEMA carillon TO %[1]s;
		GRANT SELECT, UPDATE, DELETE ON ALL TABLES IN SCHEMA carillon TO %[1]s;
		CREATE ROLE %[1]s_bare LOGIN PASSWORD 'hunter2'`, s.name))
	bare := strings.Replace(s.url(), "postgres@", s.name+"_bare:hunter2@", 1)
	login := func(password string) string { return strings.Replace(s.url(), "postgres@", s.name+":"+password+"@", 1) }
	for want, flags := range map[string][]string{
		"password authentication failed":                       {login("hunter3")},
		"lacks INSERT on carillon.refusals":                    {login("hunter2")},
		"carillon outbox --print-sql in":                       {s.postgres.URL("postgres")},
		"run the GRANT statements":                             {bare},
		`"postgres": FATAL: database "missing" does not exist`: {s.postgres.URL("missing")},
		"its default namespace is":                             {s.url(), "--namespace", "shop"},
	} {
		r := s.startRelayAt(flags[0], flags[1:]...)
		poller.Until(t, "the relay ends", func() bool { return !r.Up() })
		if log := r.logged(); !strings.Contains(log, want) || strings.Contains(log, "hunter") {
			t.Errorf("got %q, want %q and no password", log, want)
		}
	}
}

// In transaction mode each transaction may get another session, and here all clients share a single one.
func TestBehindPgBouncer(t *testing.T) {
	s := newSharedSite(t)
	ports, err := local.FreePorts(1)
	must(t, err)
	config := filepath.Join(s.postgres.Dir, s.name+".ini")
	must(t, os.WriteFile(config, fmt.Appendf(nil, `[databases]
%s = host=127.0.0.1 port=%d user=postgres
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %d
unix_socket_dir =
auth_type = any
pool_mode = transaction
default_pool_size = 1
`, s.name, s.postgres.Port, ports[0]), 0o644))
	path, err := exec.LookPath("pgbouncer")
	if err != nil {
		path = "/usr/sbin/pgbouncer"
	}
	bouncer := &local.Process{
		Name: "pgbouncer",
		Path: path,
		Args: []string{config},
		Log:  config + ".log",
		User: s.postgres.User,
	}
	must(t, bouncer.Start())
	defer bouncer.Kill()

	url := fmt.Sprintf("postgres://postgres@127.0.0.1:%d/%s", ports[0], s.name)
	first := s.startRelayAt(url)
	poller.Until(t, "the first relay is active", first.isActive)
	second := s.startRelayAt(url)
	poller.Until(t, "the second relay stands by", func() bool { return second.get("/readyz") == "standby" })
	s.exec("SELECT carillon.schedule('a', " + inAnHour + ")")
	s.awaitEmpty()
	first.Stop()
	s.exec("SELECT carillon.schedule('b', " + inAnHour + ")")
	s.awaitEmpty()
	if timers := s.timers(s.name); len(timers) != 2 {
		t.Errorf("got %v", timers)
	}
}
