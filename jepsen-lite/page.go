package main

import (
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"html/template"
	"math"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/judge"
)

//go:embed page.html
var pageText string

var pageTemplate = template.Must(template.New("page").Parse(pageText))

const (
	// The chart is so many units large, as page.html has it. Lateness goes from chartLeast up, by chartDecades powers of ten.
	chartWidth, chartHeight = 900, 300
	chartLeast              = 100 * time.Microsecond
	chartDecades            = 6
)

// checks are what each run is judged by. Others are shown when they fail.
var checks = []string{
	"P1 durable", "P10 at most once", "P2 never early", "P3 at least once", "P4 cancel is final",
	"P5 one timer, one state", "P6 fenced", "acks are final", "dead letters", "one election per fault",
}

// page is a run as page.html shows it.
type page struct {
	Options
	judge.Report
	// Checks counts the violations of each promise.
	Checks map[string]int
	// Dots is a path with one for each arrival.
	Dots                  string
	Faults, Times, Levels []mark
}

// mark is a text that belongs to a place on an axis, or to a stretch from there on.
type mark struct {
	At, Length int
	Text       string
}

// newPage draws what happened between two instants.
func newPage(o Options, report judge.Report, events []judge.Event, from, to time.Time) page {
	p := page{Options: o, Report: report, Checks: map[string]int{}}
	for _, name := range checks {
		p.Checks[name] = 0
	}
	for _, v := range report.Violations {
		p.Checks[v.Promise]++
	}
	x := func(at int64) int { return int(chartWidth * float64(at-from.UnixNano()) / float64(to.Sub(from))) }
	y := func(late time.Duration) int {
		return int(math.Round(chartHeight * max(0, 1-math.Log10(float64(max(late, chartLeast))/float64(chartLeast))/chartDecades)))
	}
	var dots strings.Builder
	drawn := map[[2]int]bool{}
	for _, a := range report.Arrivals {
		if at := [2]int{x(a.Due), y(a.Late)}; !drawn[at] {
			drawn[at] = true
			fmt.Fprintf(&dots, "M%d %dh0", at[0], at[1])
		}
	}
	p.Dots = dots.String()
	for level := chartLeast; len(p.Levels) <= chartDecades; level *= 10 {
		p.Levels = append(p.Levels, mark{At: y(level), Text: level.String()})
	}
	step := (to.Sub(from) / 10).Truncate(5*time.Second) + 5*time.Second
	for at := from; at.Before(to); at = at.Add(step) {
		p.Times = append(p.Times, mark{At: x(at.UnixNano()), Text: at.Sub(from).String()})
	}
	struck := -1 // a strike lasts until the next thing that the nemesis does
	for _, e := range events {
		if e.Kind != judge.Strike && e.Kind != judge.Fault {
			continue
		}
		if struck >= 0 {
			p.Faults[struck].Length = max(1, x(e.Start)-p.Faults[struck].At)
		}
		if struck = -1; e.Kind == judge.Strike {
			struck = len(p.Faults)
		}
		p.Faults = append(p.Faults, mark{x(e.Start), 1, fmt.Sprintf("%6.1fs  %s", time.Unix(0, e.Start).Sub(from).Seconds(), e.Answer)})
	}
	return p
}

// writePage ends the run in a file that needs nothing else. The verdict does not depend on it.
func (r *run) writePage(report judge.Report) {
	var b bytes.Buffer
	path := filepath.Join(r.Pages, r.Scenario+".html")
	err := pageTemplate.Execute(&b, newPage(r.Options, report, r.history.Events(), r.started, time.Now()))
	if err = errors.Join(err, os.MkdirAll(r.Pages, 0o755), os.WriteFile(path, b.Bytes(), 0o644)); err != nil {
		r.log("no page: %v", err)
		return
	}
	r.log("the run is shown in %s", path)
}
