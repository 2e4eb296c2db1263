package outbox

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// Concurrent transactions change a few hundred timers, and a fifth of them roll back. Meanwhile relays are killed, frozen
// and stopped, PostgreSQL crashes and a leader dies. Afterwards Carillon's timers must be what the history says.
//
// A later operation would hide a wrong one. So the few hundred IDs are a window that moves on, and each fault falls on the
// last operations of some IDs.

const (
	writers = 4
	// idsInUse is the width of the window, which moves by one ID with every second transaction.
	idsInUse = 200
	// touchMinutes is the delay of all touches. With equal touches Carillon could answer one without remembering it.
	touchMinutes = 50
	// maxLateness is below the minute by which the delays of two operations differ.
	maxLateness = 30 * time.Second
)

// The history does not rely on the outbox's numbers: it is put in order by PostgreSQL's own commit timestamps.
const historySQL = `
CREATE TABLE history (
	n bigserial, namespace text, id text, kind text, payload text, minutes int, at timestamptz DEFAULT clock_timestamp()
)`

type entry struct {
	Namespace, ID, Kind, Payload string
	Minutes                      int
	At                           time.Time
}

// workload is the application.
type workload struct {
	url                   string
	namespaces            []string
	begun                 atomic.Int64
	committed, rolledBack atomic.Int64
}

var errRollBack = errors.New("the application rolls back")

func (w *workload) write(ctx context.Context) {
	for local.Pause(ctx, 50*time.Millisecond) == nil {
		conn, err := pgx.Connect(ctx, w.url)
		if err != nil {
			continue // PostgreSQL is down
		}
		for err == nil && local.Pause(ctx, rand.N(20*time.Millisecond)) == nil {
			// It runs to its end, so that nothing commits after the writers have returned.
			whole := context.WithoutCancel(ctx)
			err = pgx.BeginFunc(whole, conn, func(tx pgx.Tx) error { return w.transact(whole, tx) })
			switch {
			case err == nil:
				w.committed.Add(1)
			case errors.Is(err, errRollBack):
				w.rolledBack.Add(1)
				err = nil
			}
		}
		conn.Close(context.Background())
	}
}

func (w *workload) transact(ctx context.Context, tx pgx.Tx) error {
	n := int(w.begun.Add(1))
	numbers := make([]int, 1+rand.IntN(4))
	for i := range numbers {
		numbers[i] = n/2 + rand.IntN(1+rand.IntN(idsInUse)) // the lowest are the most contended, and are about to be left
	}
	slices.Sort(numbers) // against deadlocks
	// If this one is lost, a timer is missing. If it is applied twice, it is refused.
	entries := []entry{{Namespace: w.namespaces[0], ID: fmt.Sprint("once-", n), Kind: "fail", Minutes: 60}}
	for i, number := range numbers {
		e := entry{
			Namespace: w.namespaces[number%len(w.namespaces)],
			ID:        fmt.Sprint("timer-", number/len(w.namespaces)),
			Kind:      []string{"replace", "keep", "touch", "touch", "cancel", "cancel"}[rand.IntN(6)],
			Payload:   fmt.Sprint(n, ".", i),
			Minutes:   60 + rand.IntN(10_000),
		}
		if e.Kind == "touch" {
			e.Payload, e.Minutes = "touched", touchMinutes
		}
		entries = append(entries, e)
	}
	batch := &pgx.Batch{}
	for _, e := range entries {
		e.queue(batch)
	}
	if rand.IntN(10) == 0 { // a slow transaction commits low numbers behind high ones
		batch.Queue("SELECT pg_sleep(random() / 10)")
	}
	if err := tx.SendBatch(ctx, batch).Close(); err != nil {
		return err
	}
	if rand.IntN(5) == 0 {
		return errRollBack
	}
	return nil
}

func (e entry) queue(batch *pgx.Batch) {
	batch.Queue("INSERT INTO history (namespace, id, kind, payload, minutes) VALUES ($1, $2, $3, $4, $5)",
		e.Namespace, e.ID, e.Kind, e.Payload, e.Minutes)
	body := fmt.Sprintf(`{"in":"%dm","queue":"q","text":%q,"ifExists":%q}`, e.Minutes, e.Payload, e.Kind)
	switch e.Kind {
	case "cancel":
		batch.Queue("SELECT carillon.cancel($1, $2)", e.ID, e.Namespace)
	case "touch":
		batch.Queue("SELECT carillon.touch($1, $2, $3)", e.ID, body, e.Namespace)
	default:
		batch.Queue("SELECT carillon.schedule($1, $2, $3)", e.ID, body, e.Namespace)
	}
}

// nemesis breaks one thing after the other.
type nemesis struct {
	*site
	relays []*relay
}

// active waits until a relay other than the given one is active and has applied rows, and returns it.
func (n *nemesis) active(except *relay) (active *relay) {
	n.t.Helper()
	const applied = `sends_total{result="applied"}`
	var before float64
	poller.Until(n.t, "a relay is at work", func() bool {
		i := slices.IndexFunc(n.relays, func(r *relay) bool { return r != except && r.isActive() })
		if i < 0 {
			return false
		}
		if active != n.relays[i] {
			active = n.relays[i]
			before = active.metric(applied)
		}
		return active.metric(applied) >= before+100
	})
	return active
}

func (n *nemesis) killRelay() {
	victim := n.active(nil)
	victim.Kill()
	n.active(victim)
	must(n.t, victim.Start())
}

// freezeRelay wakes a relay when another has sent later rows of its timers.
func (n *nemesis) freezeRelay() {
	victim := n.active(nil)
	victim.Signal(syscall.SIGSTOP)
	n.active(victim)
	victim.Signal(syscall.SIGCONT)
	poller.Until(n.t, "the relay that woke up stands by", func() bool { return victim.get("/readyz") == "standby" })
}

func (n *nemesis) stopRelay() {
	victim := n.active(nil)
	victim.Stop()
	n.active(victim)
	must(n.t, victim.Start())
}

func (n *nemesis) crashPostgres() {
	n.active(nil)
	n.postgres.Crash()
	must(n.t, n.postgres.Resume(n.t.Context()))
	n.db = n.connect()
}

func (n *nemesis) killLeader() {
	n.active(nil)
	var leader *local.Node
	c := n.dial(n.name)
	poller.Until(n.t, "a shard has a leader", func() bool {
		shards, err := c.Shards(n.t.Context())
		must(n.t, err)
		name := shards[rand.IntN(len(shards))].Leader
		i := slices.IndexFunc(n.cluster.Nodes, func(node *local.Node) bool { return node.Name == name })
		if i >= 0 {
			leader = n.cluster.Nodes[i]
		}
		return i >= 0
	})
	leader.Kill()
	n.active(nil)
	startCluster(n.t, n.cluster)
}

func TestTimersEqualTheHistoryAfterFaults(t *testing.T) {
	needBinary(t)
	t.Parallel()
	cluster := planCluster(t, 3, 4)
	must(t, cluster.Start())
	s := newSite(t, startPostgres(t, "track_commit_timestamp=on"), startCluster(t, cluster))
	s.exec(historySQL)
	n := &nemesis{site: s, relays: []*relay{s.startRelay(), s.startRelay()}}
	w := &workload{url: s.url(), namespaces: []string{"shop", "mail"}}

	ctx, stop := context.WithCancel(t.Context())
	var writing sync.WaitGroup
	defer writing.Wait()
	defer stop()
	for range writers {
		writing.Go(func() { w.write(ctx) })
	}
	rounds := 0
	for end := time.Now().Add(*duration); rounds == 0 || time.Now().Before(end); rounds++ {
		faults := []func(){n.killRelay, n.freezeRelay, n.stopRelay, n.crashPostgres, n.killLeader}
		for _, i := range rand.Perm(len(faults)) {
			faults[i]()
		}
	}
	n.active(nil)
	stop()
	writing.Wait()
	s.awaitEmpty()

	if refusals := s.texts("SELECT id || ': ' || message FROM carillon.refusals"); len(refusals) > 0 {
		t.Errorf("refused: %q", refusals)
	}
	compared := 0
	for _, namespace := range w.namespaces {
		compared += compare(t, expectedTimers(s, namespace), s.timers(namespace))
	}
	t.Logf("%d rounds of 5 faults, %d transactions committed and %d rolled back, %d operations, %d timers compared",
		rounds, w.committed.Load(), w.rolledBack.Load(), s.count("history"), compared)
	if compared < idsInUse || w.rolledBack.Load() == 0 {
		t.Error("the workload has done too little to prove anything")
	}
}

// expectedTimers replays the history, and returns the operation that has made each pending timer.
func expectedTimers(s *site, namespace string) map[string]entry {
	const sql = `SELECT namespace, id, kind, payload, minutes, at FROM history WHERE namespace = $1
		ORDER BY pg_xact_commit_timestamp(xmin), n`
	rows, _ := s.db.Query(s.t.Context(), sql, namespace) // CollectRows returns the error
	history, err := pgx.CollectRows(rows, pgx.RowToStructByPos[entry])
	must(s.t, err)
	expected := map[string]entry{}
	for _, e := range history {
		_, exists := expected[e.ID]
		switch {
		case e.Kind == "cancel":
			delete(expected, e.ID)
		case e.Kind != "keep" || !exists:
			expected[e.ID] = e
		}
	}
	return expected
}

func compare(t *testing.T, expected map[string]entry, timers map[string]client.TimerStatus) (compared int) {
	for id, timer := range timers {
		if _, ok := expected[id]; !ok {
			t.Errorf("%s exists with the payload %q, but was cancelled or rolled back", id, timer.Payload)
		}
	}
	for id, e := range expected {
		timer, ok := timers[id]
		late := timer.Due.Sub(e.At.Add(time.Duration(e.Minutes) * time.Minute))
		switch {
		case !ok:
			t.Errorf("%s is lost; its last operation was %+v", id, e)
		case string(timer.Payload) != e.Payload:
			t.Errorf("%s has the payload %q; its last operation was %+v", id, timer.Payload, e)
		case late < 0 || late > maxLateness:
			t.Errorf("%s is due %v after the time that %+v asks for", id, late, e)
		}
	}
	return len(expected)
}
