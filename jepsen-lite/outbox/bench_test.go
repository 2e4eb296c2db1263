package outbox

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

var benchRows = flag.Int("rows", 200_000, "how many rows the benchmarks of throughput write")

// The benchmarks run once each (-benchtime 1x), on three nodes and a PostgreSQL that flushes its commits.

const benchBody = `'{"in":"1h","queue":"orders","json":{"order":42}}'`

func BenchmarkOutbox(b *testing.B) {
	needBinary(b)
	postgres := startPostgres(b, "track_commit_timestamp=on", "max_wal_size=4GB")
	cluster := startCluster(b, planCluster(b, 3, 16))
	for _, bench := range []struct {
		name    string
		measure func(*testing.B, *site)
	}{
		{"Latency", measureLatency},
		{"OneTimer", measureOneTimer},
		{"Backlog", measureBacklog},
		{"EndToEnd", measureEndToEnd},
	} {
		b.Run(bench.name, func(b *testing.B) {
			b.ReportMetric(0, "ns/op") // which would include the setup
			bench.measure(b, newSite(b, postgres, cluster))
		})
	}
}

// fill writes rows from two connections, 100 in each transaction.
func fill(b *testing.B, s *site) {
	const connections, perTransaction = 2, 100
	const sql = "SELECT carillon.schedule('order-' || n, " + benchBody + ") FROM generate_series($1::int, $2::int) n"
	var writing sync.WaitGroup
	for i := range connections {
		conn := s.connect()
		writing.Go(func() {
			for from := i * perTransaction; from < *benchRows; from += connections * perTransaction {
				if _, err := conn.Exec(b.Context(), sql, from+1, min(from+perTransaction, *benchRows)); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	writing.Wait()
}

// awaitApplied asks the relay, because counting the rows would slow the database down.
func awaitApplied(b *testing.B, r *relay, rows int) {
	poller.Until(b, "all rows are applied", func() bool { return r.metric(`sends_total{result="applied"}`) >= float64(rows) })
}

func perSecond(n int, since time.Time) float64 { return float64(n) / time.Since(since).Seconds() }

// measureBacklog measures the SQL functions alone, and then the relay alone.
func measureBacklog(b *testing.B, s *site) {
	began := time.Now()
	fill(b, s)
	b.ReportMetric(perSecond(*benchRows, began), "written-rows/s")
	r := s.startRelay()
	poller.Until(b, "the relay is active", r.isActive)
	began = time.Now()
	awaitApplied(b, r, *benchRows)
	b.ReportMetric(perSecond(*benchRows, began), "relayed-rows/s")
}

// measureEndToEnd writes and relays at the same time.
func measureEndToEnd(b *testing.B, s *site) {
	r := s.startRelay()
	poller.Until(b, "the relay is active", r.isActive)
	began := time.Now()
	fill(b, s)
	awaitApplied(b, r, *benchRows)
	b.ReportMetric(perSecond(*benchRows, began), "rows/s")
}

// measureOneTimer measures rows that must be sent one after the other.
func measureOneTimer(b *testing.B, s *site) {
	rows := *benchRows / 200
	r := s.startRelay()
	poller.Until(b, "the relay is active", r.isActive)
	s.exec("SELECT carillon.touch('cart', "+benchBody+") FROM generate_series(1, $1::int)", rows)
	began := time.Now()
	awaitApplied(b, r, rows)
	b.ReportMetric(perSecond(rows, began), "rows/s")
}

// measureLatency compares PostgreSQL's commit timestamps with the times at which Carillon created the timers.
func measureLatency(b *testing.B, s *site) {
	poller.Until(b, "the relay is active", s.startRelay().isActive)
	s.exec("CREATE TABLE orders (id text)")
	for n := range *benchRows / 100 {
		s.exec(fmt.Sprintf("INSERT INTO orders VALUES ('%d'); SELECT carillon.schedule('%[1]d', %s)", n, benchBody))
		must(b, local.Pause(b.Context(), rand.N(6*time.Millisecond)))
	}
	s.awaitEmpty()
	timers := s.timers(s.name)
	var latencies []time.Duration
	var id string
	var committed time.Time
	rows, _ := s.db.Query(b.Context(), "SELECT id, pg_xact_commit_timestamp(xmin) FROM orders") // ForEachRow returns the error
	_, err := pgx.ForEachRow(rows, []any{&id, &committed}, func() error {
		latencies = append(latencies, timers[id].Created.Sub(committed))
		return nil
	})
	must(b, err)
	slices.Sort(latencies)
	b.ReportMetric(latencies[len(latencies)/2].Seconds()*1000, "median-ms")
	b.ReportMetric(latencies[len(latencies)*99/100].Seconds()*1000, "p99-ms")
}
