package clustercmd

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/clusterview"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

func (t *top) print(out io.Writer, v topView) error {
	if t.output == render.FormatJSON {
		return render.JSON(out, v)
	}
	return errors.Join(
		printSummary(out, v, t.history[1:]), // the first sample has no rate
		printNodes(out, v),
		clusterview.PrintProblems(out, render.FormatTable, v.Status.Troubles),
		printQueues(out, v.Queues),
	)
}

func printSummary(out io.Writer, v topView, history []float64) error {
	s, r := v.Status, v.Cluster
	health := fmt.Sprintf("%s: %d of %d nodes alive, %d of %d shards led",
		readiness(s.Ready), s.MembersAlive, s.Members, s.ShardsWithLeader, s.Shards)
	timers := fmt.Sprintf("%s pending, %s overdue", render.Thousands(s.Pending), render.Thousands(s.Overdue))
	return render.Rows(out, []render.Row{
		{Name: "cluster", Value: health},
		{Name: "timers", Value: timers},
		{Name: "fired/s", Value: fmt.Sprintf("%-7s %s", rounded(r.FiredPerSecond), sparkline(history))},
		{Name: "lateness", Value: fmt.Sprintf("median %s, p99 %s", brief(r.LatenessMedian), brief(r.LatenessP99))},
	})
}

func printNodes(out io.Writer, v topView) error {
	var rows [][]string
	for _, n := range v.Nodes {
		rows = append(rows, []string{
			render.Safe(n.Node),
			readiness(n.NotReady == ""),
			rounded(n.Pace.FiredPerSecond),
			rounded(n.Pace.RetriesPerSecond),
			rounded(n.Pace.WritesPerSecond),
			brief(n.Pace.LatenessP99),
			fmt.Sprintf("%+dms", n.ClockOffset.Milliseconds()),
			fmt.Sprintf("%.1f GiB", float64(n.DiskFreeBytes)/(1<<30)),
		})
	}
	for _, id := range v.Silent {
		rows = append(rows, []string{render.Safe(id), "silent"})
	}
	fmt.Fprintln(out)
	header := []string{"NODE", "STATE", "FIRED/S", "RETRIES/S", "WRITES/S", "LATE P99", "CLOCK", "DISK FREE"}
	return render.Table(out, header, rows)
}

func printQueues(out io.Writer, queues []client.Queue) error {
	var rows [][]string
	for _, q := range queues {
		cells := render.QueueCells(q)
		if q.Paused {
			cells[0] += " (paused)"
		}
		rows = append(rows, cells)
	}
	fmt.Fprintln(out)
	return render.Table(out, render.QueueHeader(), rows)
}

func readiness(ready bool) string {
	if ready {
		return "ready"
	}
	return "not ready"
}

func rounded(n float64) string { return render.Thousands(int64(n + 0.5)) }

// brief formats a duration with few digits, and 0 as a dash.
func brief(d time.Duration) string {
	switch {
	case d == 0:
		return "-"
	case d < time.Second:
		return fmt.Sprintf("%.1fms", d.Seconds()*1000)
	}
	return render.Duration(d.Round(time.Second))
}

// sparkline draws each value as one of the eight block characters ▁ to █.
func sparkline(values []float64) string {
	var line strings.Builder
	for _, v := range values {
		height := 7 * max(v, 0) / max(slices.Max(values), 1)
		line.WriteRune('▁' + rune(height))
	}
	return line.String()
}
