package router

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// Forecast counts the timers of all shards by queue and due time.
func (r *Router) Forecast(ctx context.Context, query raftfsm.ForecastQuery) ([]*raftfsm.ForecastRow, error) {
	var rowsByShard [][]*raftfsm.ForecastRow
	err := r.withLayout(ctx, func(layout metadata.Layout) error {
		query.Shards = layout.Count
		rowsByShard = make([][]*raftfsm.ForecastRow, layout.Count)
		return eachShard(ctx, layout, func(ctx context.Context, s int) (err error) {
			rowsByShard[s], err = r.forecastShard(ctx, s, query)
			return err
		})
	})
	if err != nil {
		return nil, err
	}
	return sumForecast(rowsByShard, query.Rows), nil
}

func (r *Router) forecastShard(ctx context.Context, s int, query raftfsm.ForecastQuery) ([]*raftfsm.ForecastRow, error) {
	forecast := shardRead[[]*raftfsm.ForecastRow, *logv1.ForecastRead, *logv1.ForecastCounts]{
		local:   func(local Shard) ([]*raftfsm.ForecastRow, error) { return local.Forecast(ctx, query) },
		method:  peerrpc.Forecast,
		request: forecastQueryToProto(query),
		decode:  (*logv1.ForecastCounts).GetRows,
	}
	return forecast.run(ctx, r, s)
}

// sumForecast adds up the rows of all shards into at most limit rows.
//
// A shard sorts its rows by namespace and queue. If it has too many, it adds up the last ones in one row without a name,
// the overflow. The sum has the same form. A queue that any shard has put into its overflow has no exact count, so the sum
// names only the queues that come before all overflows.
func sumForecast(rowsByShard [][]*raftfsm.ForecastRow, limit int) []*raftfsm.ForecastRow {
	var (
		sums      = map[rowName]*raftfsm.ForecastRow{}
		overflow  *raftfsm.ForecastRow
		lastExact *rowName // nil if no shard has an overflow
	)
	for _, rows := range rowsByShard {
		var lastNamed rowName
		for _, row := range rows {
			name := rowName{namespace: row.Namespace, queue: row.Queue}
			if name != (rowName{}) {
				sums[name] = addRow(sums[name], row)
				lastNamed = name
				continue
			}
			overflow = addRow(overflow, row)
			if lastExact == nil || lastNamed.compare(*lastExact) < 0 {
				lastExact = &lastNamed
			}
		}
	}

	var result []*raftfsm.ForecastRow
	for i, name := range slices.SortedFunc(maps.Keys(sums), rowName.compare) {
		row := sums[name]
		inexact := lastExact != nil && name.compare(*lastExact) > 0
		needsOverflow := overflow != nil || len(sums) > limit
		if inexact || (needsOverflow && i >= limit-1) {
			row.Namespace, row.Queue = "", ""
			overflow = addRow(overflow, row)
		} else {
			result = append(result, row)
		}
	}
	if overflow != nil {
		result = append(result, overflow)
	}
	return result
}

// rowName names a row. The zero value is the overflow.
type rowName struct{ namespace, queue string }

func (a rowName) compare(b rowName) int {
	return cmp.Or(strings.Compare(a.namespace, b.namespace), strings.Compare(a.queue, b.queue))
}

// addRow adds a row to a sum and returns that. If the sum is nil, the row becomes the sum.
func addRow(sum, row *raftfsm.ForecastRow) *raftfsm.ForecastRow {
	if sum == nil {
		return row
	}
	sum.Before += row.Before
	sum.After += row.After
	sum.Paused += row.Paused
	if missing := len(row.Counts) - len(sum.Counts); missing > 0 {
		sum.Counts = append(sum.Counts, make([]int64, missing)...)
	}
	for i, count := range row.Counts {
		sum.Counts[i] += count
	}
	return sum
}
