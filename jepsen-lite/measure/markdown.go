package measure

import (
	"fmt"
	"slices"
	"strings"
)

// section is one table.
type section struct {
	heading string
	setup   setup
	targets []string // in the order of the rows
}

var sections = []section{
	{"Idle and steady load", plain, []string{"T1", "T2", "T3", "T19"}},
	{"Throughput", plain, []string{"T4", "T5", "T6", "T7", "T8"}},
	{"Lateness and failover", plain, []string{"T9", "T10", "T11"}},
	{"Many pending timers", plain, []string{"T12", "T13", "T14", "T15"}},
	{"Webhooks to one host", plain, []string{"T20"}},
	{"Touches and neighbours", plain, []string{"T16", "T17"}},
	{"Reads", plain, []string{"T21"}},
	{"Timers of 1 KiB", realistic, []string{"T5", "T7", "T8", "T19"}},
	{"A disk that takes 2 ms for a flush", slowDisk, []string{"T2", "T4", "T5", "T6", "T7", "T8", "T9", "T19"}},
}

// The marks of a cell.
const (
	markFailed   = "failed"
	markRepeated = "*"
	markLater    = "†"
)

// line is a row of a table, for all systems.
type line struct {
	step string
	Row  // without values
}

// markdown is all tables that have a row, each with what is to be said below it.
func (r *report) markdown() string {
	var b strings.Builder
	fmt.Fprintf(&b, "Measured with %s and `%s`: %s.\n", r.Version, r.Settings, r.Machine)
	for _, note := range r.Notes {
		fmt.Fprintf(&b, "\n%s\n", note)
	}
	for _, s := range sections {
		lines := r.lines(s)
		if len(lines) == 0 {
			continue
		}
		systems := slices.DeleteFunc(slices.Clone(r.Systems), func(system *series) bool {
			return !slices.ContainsFunc(lines, func(l line) bool { return system.find(s.setup, l.step) != nil })
		})
		fmt.Fprintf(&b, "\n### %s\n\n| ID | Measurement | Aim |", s.heading)
		for _, system := range systems {
			fmt.Fprintf(&b, " %s |", system.shortTitle())
		}
		fmt.Fprintf(&b, "\n|---|---|---|%s\n", strings.Repeat("---:|", len(systems)))
		for _, l := range lines {
			fmt.Fprintf(&b, "| %s | %s | %s |", l.id(), l.What, l.Aim)
			for _, system := range systems {
				fmt.Fprintf(&b, " %s |", system.find(s.setup, l.step).cell(l.What))
			}
			b.WriteString("\n")
		}
		if notes := footnotes(s.setup, lines, systems); len(notes) > 0 {
			fmt.Fprintf(&b, "\n- %s\n", strings.Join(notes, "\n- "))
		}
	}
	return b.String()
}

// id is what selects the line with -only.
func (l line) id() string {
	if (step{id: l.step}).target() == l.Target {
		return l.step
	}
	return l.Target
}

// shortTitle is the system's name without its version and configuration.
func (s *series) shortTitle() string {
	name, _, _ := strings.Cut(s.Title, " ")
	return strings.TrimSuffix(name, ",")
}

// lines are those of a section. A step that has yielded no row on any system still has a line.
func (r *report) lines(s section) (lines []line) {
	var bare []line
	for _, system := range r.Systems {
		for _, result := range system.Results {
			if result.Setup != s.setup {
				continue
			}
			bare = append(bare, line{result.Step, Row{Target: step{id: result.Step}.target()}})
			for _, row := range result.Rows {
				known := slices.ContainsFunc(lines, func(l line) bool { return l.step == result.Step && l.What == row.What })
				if !known && row.What != costWhat {
					lines = append(lines, line{result.Step, Row{Target: row.Target, What: row.What, Aim: row.Aim}})
				}
			}
		}
	}
	for _, b := range bare {
		if !slices.ContainsFunc(lines, func(l line) bool { return l.step == b.step }) {
			lines = append(lines, b)
		}
	}
	lines = slices.DeleteFunc(lines, func(l line) bool { return !slices.Contains(s.targets, l.Target) })
	slices.SortStableFunc(lines, func(a, b line) int {
		if a.Target != b.Target {
			return slices.Index(s.targets, a.Target) - slices.Index(s.targets, b.Target)
		}
		return strings.Compare(a.step, b.step)
	})
	return lines
}

// cell shows the values of a row, with their marks. It is empty for a step that has not run.
func (r *result) cell(what string) string {
	if r == nil {
		return ""
	}
	if !r.Valid {
		return markFailed
	}
	i := slices.IndexFunc(r.Rows, func(row Row) bool { return row.What == what })
	if i < 0 {
		return ""
	}
	text := numbers(r.Rows[i].Values)
	if len(r.Failures) > 0 {
		text += " \\" + markRepeated
	}
	if r.Later != "" {
		text += " " + markLater
	}
	return text
}

// footnotes explain the marks of a table, and give the notes of its steps.
func footnotes(setup setup, lines []line, systems []*series) (notes []string) {
	add := func(format string, args ...any) {
		if note := fmt.Sprintf(format, args...); !slices.Contains(notes, note) {
			notes = append(notes, note)
		}
	}
	for _, system := range systems {
		for _, l := range lines {
			r := system.find(setup, l.step)
			if r == nil {
				continue
			}
			why := strings.Join(r.Failures, ". Then: ")
			if !r.Valid {
				add("%s, %s failed: %s.", system.shortTitle(), r.Step, why)
				continue
			}
			if why != "" {
				add("\\%s %s, %s was repeated after it failed: %s.", markRepeated, system.shortTitle(), r.Step, why)
			}
			if r.Later != "" {
				add("%s From a later run, with %s.", markLater, r.Later)
			}
			for _, note := range r.Notes {
				add("%s, %s", system.shortTitle(), strings.Replace(note, l.Target+":", r.Step+":", 1))
			}
		}
	}
	return notes
}
