package outbox

import (
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/proto/input"
)

// put sends a body to the HTTP API, and returns its error or "".
func (s *site) put(namespace, id, body string) string {
	s.t.Helper()
	url := fmt.Sprintf("http://%s/v1/timers/%s?namespace=%s", s.cluster.Nodes[0].HTTP, id, namespace)
	request, err := http.NewRequestWithContext(s.t.Context(), http.MethodPut, url, strings.NewReader(body))
	must(s.t, err)
	response, err := http.DefaultClient.Do(request)
	must(s.t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	must(s.t, err)
	if response.StatusCode == http.StatusOK {
		return ""
	}
	return string(text)
}

// goodBodies have fixed due times, so the timers that they make can be compared whole.
var goodBodies = []string{
	`{"at":"2040-01-31T08:00:00Z","queue":"q","text":"tea é 茶 ' \" \\ \u0000 \\u0000 $1 %s"}`,
	`{"at":"2040-01-31 08:00 Europe/Berlin","queue":"q","json":{"b": 12345678901234567890,  "a":[1.50]}}`,
	`{"at":"2040-01-31 08:00","zone":"Asia/Tokyo","queue":"q","base64":"AAEC/w=="}`,
	`{"at":2211609600,"queue":"q","lease":90,"max_attempts":"3","retry":{"initial_backoff":"PT5M","multiplier":1.5}}`,
	`{"due":2211609600000.5,"queue":"q","priority":9,"key":"c7","labels":{"a":""},"headers":{"b":"c"},"content-type":"x/y"}`,
	`{"at":"2040-01-31T08:00+01:00","queue":"q","guarantee":"at-most-once","expires":"2040-02-01Z","webhook":null}`,
	`{"at":"2040-01-31T08:00:00Z","queue":"q","guarantee":"GUARANTEE_AT_LEAST_ONCE","ifExists":"keep","json":null}`,
	`{"cron":"0 9 * * MON","zone":"Europe/Berlin","start":"2040-01-01","except":["2040-01-02"],"queue":"q","ifExists":"apply"}`,
	`{"period":"1mo","start":"2040-01-31 02:30 Europe/Berlin","repeat":{"maxCount":3,"misfire":2},"queue":"q"}`,
	`{"repeat":{"every":"1 day, 2:00:00","start":"2040-01-01T00:00:00Z"},"queue":"q","lease":"1 min 30 seconds"}`,
	`{"every":"1h","start":"2040-01-01T00:00:00Z","queue":"q","keepRuns":5,"succeed_within":"500000µs","notify":"alerts"}`,
	`{"at":"2040-01-31T08:00:00Z","queue":"` + strings.Repeat("q", 255) + `","text":"` + strings.Repeat(`\n`, 64<<10) + `"}`,
}

// badBodies are refused by HTTP and by SQL. The SQL error must have the text.
var badBodies = map[string]string{
	`{"in":"30m","queue":"q"`:  "invalid input syntax for type json",
	`["in"]`:                   "invalid body",
	`{"in":"30m","queu":"q"}`:  `invalid field "queu": expected one of at, base64`,
	`{"in":"30m","Queue":"q"}`: `invalid field "Queue"`,
	`{"in":"30m","queue":"q","retry":{"leese":"1m"}}`: `invalid field "retry.leese": expected one of initialBackoff`,
	`{"in":"30m"}`: "either a queue or a webhook",
	`{"in":"30m","queue":"q","webhook":"http://a.test"}`:                "either a queue or a webhook",
	`{"in":"30m","webhook":"a.test"}`:                                   "an http or https URL",
	`{"in":"30m","queue":""}`:                                           "1 to 255 bytes",
	`{"in":"30m","queue":7.5}`:                                          "a text in quotes",
	`{"queue":"q"}`:                                                     "one of in, at, every, cron and period",
	`{"in":"30m","at":"2040-01-31T08:00Z","queue":"q"}`:                 "only one of in and at",
	`{"in":"30m","delay":"1h","queue":"q"}`:                             "only one value for delay and in",
	`{"in":"1h","queue":"q","keepRuns":101}`:                            "0 to 100",
	`{"in":"1h","queue":"q","keepRuns":-1}`:                             "0 to 100",
	`{"in":"1h","queue":"q","succeedWithin":"0s"}`:                      "1 ms to 100 years",
	`{"in":"1h","queue":"q","lease":"2d"}`:                              "100 ms to 24 hours",
	`{"every":"0s","queue":"q"}`:                                        "1 ms to 100 years",
	`{"period":"1h","queue":"q"}`:                                       "whole days",
	`{"in":"P1M","queue":"q"}`:                                          "without months and years",
	`{"in":"-1h30m","queue":"q"}`:                                       "not negative",
	`{"in":"-1.000s","queue":"q"}`:                                      "not negative",
	`{"at":"2030-02-30T00:00:00Z","queue":"q"}`:                         "expected a time",
	`{"at":"2030-02-28T25:00:00Z","queue":"q"}`:                         "expected a time",
	`{"at":20300228,"queue":"q"}`:                                       "expected a time",
	`{"in":"1h","queue":"q","ifExists":"touch","expires":"2h"}`:         `invalid expires "2h"`,
	`{"in":"1h","queue":"q","json":` + spacious + `}`:                   "at most 65536 bytes",
	`{"in":"soon","queue":"q"}`:                                         `invalid in "soon": expected a duration`,
	`{"in":"30 mins","queue":"q"}`:                                      "expected a duration",
	`{"in":"1mo","queue":"q"}`:                                          "expected a duration",
	`{"in":"-5m","queue":"q"}`:                                          "not negative",
	`{"at":"tomorrow","queue":"q"}`:                                     "expected a time",
	`{"at":"08:00:00","queue":"q"}`:                                     "expected a time",
	`{"at":"2040-13-01T08:00Z","queue":"q"}`:                            "expected a time",
	`{"at":"2040-01-31T08:00:00","queue":"q"}`:                          "a time with its zone",
	`{"every":"1h","cron":"@daily","queue":"q"}`:                        `invalid cron "@daily": expected only one of`,
	`{"in":"1h","queue":"q","priority":10}`:                             "0 to 9",
	`{"in":"1h","queue":"q","priority":1.5}`:                            "a whole number",
	`{"in":"1h","queue":"q","maxAttempts":0}`:                           "1 to 1000000",
	`{"in":"1h","queue":"q","ifExists":"update"}`:                       "one of fail, replace, keep, touch, apply",
	`{"in":"1h","queue":"q","ifExists":"apply"}`:                        "in an apply",
	`{"in":"1h","queue":"q","labels":{"customer":7.5}}`:                 "an object of texts",
	`{"in":"1h","queue":"q","labels":"x"}`:                              "an object of texts",
	`{"in":"1h","queue":"q","text":"a","json":{}}`:                      "only one value for json and text",
	`{"in":"1h","queue":"q","base64":"hello, world"}`:                   "base64",
	`{"in":"1h","queue":"q","maxWait":"2h"}`:                            "a touch",
	`{"every":"1h","queue":"q","ifExists":"touch"}`:                     "a touch with in",
	`{"in":"1h","queue":"q","id":"other"}`:                              "no other ID",
	`{"in":"1h","queue":"q","namespace":"other"}`:                       "no other namespace",
	`{"in":"1h","queue":"q","text":"` + oversized + `"}`:                "at most 65536 bytes",
	`{"in":"1h","queue":"q","json":["` + oversized + `"]}`:              "at most 65536 bytes",
	`{"in":"1h","queue":"q","labels":{"a":"` + oversized[:8192] + `"}}`: "at most 8192 bytes",
}

var oversized = strings.Repeat("x", 64<<10+1)

// spacious is oversized only with its spaces.
var spacious = "[" + strings.Repeat("1, ", 30_000) + "1]"

func TestABodyMakesTheSameTimerAsOverHTTP(t *testing.T) {
	s := newSharedSite(t)
	s.startRelay()
	for i, body := range goodBodies {
		if refusal := s.put(s.name+"-http", fmt.Sprint(i), body); refusal != "" {
			t.Errorf("HTTP refuses %.200s: %s", body, refusal)
		}
		if _, err := s.db.Exec(t.Context(), "SELECT carillon.schedule($1, $2)", fmt.Sprint(i), body); err != nil {
			t.Errorf("SQL refuses %.200s: %v", body, err)
		}
	}
	s.awaitEmpty()
	got, want := s.timers(s.name), s.timers(s.name+"-http")
	for id := range want {
		if !reflect.DeepEqual(got[id].Timer, want[id].Timer) {
			t.Errorf("body %s:\n got %.2000v\nwant %.2000v", id, got[id].Timer, want[id].Timer)
		}
	}
}

func TestAMistakeFailsTheTransaction(t *testing.T) {
	s := newSharedSite(t)
	expectError := func(want, sql string, args ...any) {
		t.Helper()
		_, err := s.db.Exec(t.Context(), sql, args...)
		failure, ok := errors.AsType[*pgconn.PgError](err)
		if !ok || failure.Code != "22023" || !strings.Contains(failure.Message, want) {
			t.Errorf("%s %.200s: got %v, want %q", sql, args, err, want)
		} else if strings.Contains(failure.Where, "\n") {
			t.Errorf("%s %.200s: the error has the context %q", sql, args, failure.Where)
		}
	}
	for body, want := range badBodies {
		if s.put(s.name, "x", body) == "" {
			t.Errorf("HTTP accepts %.200s", body)
		}
		expectError(want, "SELECT carillon.schedule('x', $1, $2)", body, s.name)
	}
	const body = `'{"in":"1h","queue":"q"}'`
	for sql, want := range map[string]string{
		"schedule('', " + body + ")":                                         "invalid id",
		"schedule(NULL, " + body + ")":                                       "invalid id (unset)",
		"schedule(repeat('é', 128), " + body + ")":                           "1 to 255 bytes",
		"schedule('x', NULL)":                                                "invalid body (unset)",
		"schedule('x', " + body + ", 'Shop')":                                `invalid namespace "Shop"`,
		`schedule('x', '{"in":"2h","queue":"q","request_id":"r"}')`:          `invalid request_id "r"`,
		`schedule('x', '{"in":"2h","queue":7}')`:                             "a text in quotes",
		`schedule('x', '{"in":"2h","queue":"q","labels":{"customer":7}}')`:   "an object of texts",
		`schedule('x', json_build_object('in', interval '1 month'))`:         "without months",
		`schedule('x', json_build_object('period', interval '1 mon 1 day'))`: "whole days",
		"cancel(NULL)":                                               "invalid id",
		`touch('x', '{"at":"2h","queue":"q"}')`:                      "a touch with in",
		`touch('x', '{"in":"2h","queue":"q","ifExists":"keep"}')`:    "no ifExists in a touch",
		`schedule('x', '{"cron":"@daily","queue":"q","plan":true}')`: "no plan",
	} {
		expectError(want, "SELECT carillon."+sql)
	}
	if n := s.count("carillon.outbox"); n != 0 {
		t.Errorf("%d rows were written", n)
	}
}

func TestABodyMayBeBuiltInSQL(t *testing.T) {
	s := newSharedSite(t)
	s.startRelay()
	s.exec(`SET timezone = 'Asia/Kolkata';
		SELECT carillon.schedule('json', json_build_object('at', now() + '1 day', 'queue', 'q'));
		SELECT carillon.schedule('jsonb', jsonb_build_object('in', interval '1 day 2 hours', 'queue', 'q'));
		SELECT carillon.touch(id => 'varchar'::varchar, body => '{"in":"1h","queue":"q"}'::varchar)`)
	s.awaitEmpty()
	if timers := s.timers(s.name); len(timers) != 3 {
		t.Errorf("got %v and the refusals %q", timers, s.texts("SELECT message FROM carillon.refusals"))
	}
}

func TestIntervalsInEveryStyle(t *testing.T) {
	s := newSharedSite(t)
	s.startRelay()
	styles := []string{"postgres", "postgres_verbose", "sql_standard", "iso_8601"}
	for _, style := range styles {
		s.exec("SET intervalstyle = " + style)
		s.exec(`SELECT carillon.schedule($1, json_build_object('queue', 'q', 'json', '[1.0,  "1 mon"]'::json,
			'period', interval '1 year 1 month', 'succeedWithin', interval '1 day 3 hours',
			'retry', json_build_object('maxAttempts', 3, 'lease', interval '1 day -1 hour')))`, style)
	}
	s.awaitEmpty()
	timers := s.timers(s.name)
	for _, style := range styles {
		got := timers[style]
		if got.Repeat.Period != "13mo" || got.SucceedWithin != 27*time.Hour || string(got.Payload) != `[1.0,  "1 mon"]` ||
			got.Retry.Lease != 23*time.Hour || got.Retry.MaxAttempts != 3 {
			t.Errorf("%s: got %+v and the refusals %q", style, got.Timer, s.texts("SELECT message FROM carillon.refusals"))
		}
	}
}

func TestSQLReadsDurationsAsCarillonDoes(t *testing.T) {
	s := newSharedSite(t)
	pieces := append(input.SpanUnits(),
		"1", "05", "1.5", ".", "-", "+", " ", ",", ":", "0:05:00", " day, ", " days ", "P", "PT", "T", "D", "H", "M", "S", "p")
	random := rand.New(rand.NewPCG(1, 2))
	texts := make([]string, 20_000)
	for i := range texts {
		for range 1 + random.IntN(5) {
			texts[i] += pieces[len(pieces)-1-random.IntN(1+random.IntN(len(pieces)))] + []string{"", "2"}[random.IntN(2)]
		}
	}
	const sql = "SELECT coalesce(carillon.seconds(spelling)::text, '') FROM unnest($1::text[]) spelling"
	for i, result := range s.texts(sql, texts) {
		got, notNumber := strconv.ParseFloat(result, 64)
		want, err := input.Span(texts[i])
		switch {
		case err == nil && (notNumber != nil || math.Abs(got-want.Seconds()) > 1e-6):
			t.Errorf("%q: got %q, want %v", texts[i], result, want)
		case err != nil && notNumber == nil && math.Abs(got) < 1e9:
			t.Errorf("%q: got %q, but Carillon refuses it", texts[i], result)
		}
	}
}

// Python writes every character beyond ASCII as an escape, which jsonb refuses unless the database's encoding has it.
func TestADatabaseInAnotherEncoding(t *testing.T) {
	s := newSharedSite(t)
	s.name += "latin"
	s.exec("CREATE DATABASE " + s.name + " ENCODING 'LATIN1' TEMPLATE template0")
	s.db = s.connect()
	s.createSchema("--namespace", s.name)
	s.exec("SET client_encoding = 'UTF8'")
	s.exec(`SELECT carillon.schedule('é', '{"in":"1h","queue":"q","text":"ü \u8336"}');
		SELECT carillon.schedule('refused', '{"cron":"\u8336","queue":"q"}')`)
	s.startRelay()
	s.awaitEmpty()
	if timers := s.timers(s.name); string(timers["é"].Payload) != "ü 茶" || s.count("carillon.refusals") != 1 {
		t.Errorf("got %v and %d refusals", timers, s.count("carillon.refusals"))
	}
}

// Without the lock, the transaction that began first would have the lower number, although it commits last.
func TestTransactionsOnOneTimerTakeTurns(t *testing.T) {
	s := newSharedSite(t)
	s.startRelay()
	slow, err := s.connect().Begin(t.Context())
	must(t, err)
	must(t, client.PgxOutbox(slow).Schedule(t.Context(), client.Timer{ID: "slow", After: 1 << 42, Queue: "q"}))

	// Other timers pass, also one with the same ID in another namespace.
	s.exec(`SELECT carillon.schedule('quick', '{"in":"1h","queue":"q"}'), carillon.cancel('slow', 'other')`)
	s.awaitEmpty()
	_, err = s.db.Exec(t.Context(), "SET LOCAL lock_timeout = '50ms'; SELECT carillon.cancel('slow')")
	if failure, ok := errors.AsType[*pgconn.PgError](err); !ok || failure.Code != "55P03" {
		t.Errorf("a second transaction on the timer: got %v, want a lock timeout", err)
	}

	must(t, slow.Commit(t.Context())) // its number is below those that the relay has already sent
	s.awaitEmpty()
	if timers := s.timers(s.name); len(timers) != 2 {
		t.Errorf("got %v, want slow and quick", timers)
	}
}

func TestTheSchemaCanBeAppliedAgain(t *testing.T) {
	s := newSharedSite(t)
	s.exec(`SELECT carillon.schedule('before', '{"in":"1h","queue":"q"}')`)
	open, err := s.connect().Begin(t.Context())
	must(t, err)
	_, err = open.Exec(t.Context(), `SELECT carillon.schedule('after', '{"in":"1h","queue":"q"}')`)
	must(t, err)

	// It waits for no open transaction, and has nothing to remark.
	config := s.db.Config()
	config.RuntimeParams["lock_timeout"] = "1s"
	config.OnNotice = func(_ *pgconn.PgConn, notice *pgconn.Notice) { t.Errorf("got the notice %q", notice.Message) }
	s.db, err = pgx.ConnectConfig(t.Context(), config)
	must(t, err)
	s.createSchema() // without --namespace, which must not reset the default
	must(t, s.db.Close(t.Context()))
	s.db = s.connect()
	must(t, open.Commit(t.Context()))
	s.exec(`SELECT carillon.schedule('after', '{"in":"1h","queue":"q"}')`)
	s.startRelay()
	s.awaitEmpty()

	// The numbers begin again, and must not be taken for repeated requests.
	s.exec("DROP SCHEMA carillon CASCADE")
	s.createSchema("--namespace", s.name)
	s.exec(`SELECT carillon.schedule('before', '{"in":"1h","queue":"q","text":"anew"}')`)
	s.awaitEmpty()
	if timers := s.timers(s.name); len(timers) != 2 || string(timers["before"].Payload) != "anew" {
		t.Errorf("got %v", timers)
	}
}

func TestRolesHaveOnlyWhatIsGranted(t *testing.T) {
	s := newSharedSite(t)
	app, relayRole, stranger := s.name+"_app", s.name+"_relay", s.name+"_stranger"
	s.exec(fmt.Sprintf(`CREATE ROLE %[1]s; CREATE ROLE %[2]s LOGIN PASSWORD 'hunter2'; CREATE ROLE %[3]s;
		GRANT USAGE ON SCHEMA carillon TO %[1]s, %[2]s, %[3]s;
		GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA carillon TO %[1]s;
		GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA carillon TO %[2]s;
		CREATE SCHEMA own AUTHORIZATION %[1]s`, app, relayRole, stranger))
	s.createSchema() // the grants outlast it
	as := func(role, sql string) error {
		return pgx.BeginFunc(t.Context(), s.db, func(tx pgx.Tx) error {
			_, err := tx.Exec(t.Context(), "SET LOCAL ROLE "+role+"; "+sql)
			return err
		})
	}
	const schedule = `SELECT carillon.schedule('x', '{"in":"1h","queue":"q"}')`
	// The application's own function of the same name must not be run with the owner's rights.
	must(t, as(app, `CREATE FUNCTION own.hashtextextended(text, integer) RETURNS bigint LANGUAGE sql AS 'SELECT 1 / 0';
		SET LOCAL search_path = own, pg_catalog; `+schedule))
	for _, denied := range [][2]string{
		{stranger, schedule},
		{app, "SELECT * FROM carillon.outbox"},
		{app, "SELECT carillon.enqueue('cancel', 'x', NULL, 'default')"},
	} {
		if err := as(denied[0], denied[1]); err == nil || !strings.Contains(err.Error(), "permission denied") {
			t.Errorf("%s: got %v, want permission denied", denied, err)
		}
	}

	s.exec(`SELECT carillon.schedule('x', '{"in":"1h","queue":"q","ifExists":"fail"}')`)
	r := s.startRelayAt(strings.Replace(s.url(), "postgres@", relayRole+":hunter2@", 1))
	s.awaitEmpty()
	if got := s.texts("SELECT reason FROM carillon.refusals"); !slices.Equal(got, []string{"TIMER_ALREADY_EXISTS"}) {
		t.Errorf("got the refusals %q", got)
	}
	if strings.Contains(r.logged(), "hunter2") {
		t.Error("the password is in the log")
	}
}
