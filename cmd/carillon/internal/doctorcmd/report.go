package doctorcmd

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

// severity grades a finding, and a check by its worst finding.
type severity int

const (
	ok severity = iota
	note
	// unknown is the result of a check that lacks its facts. For the exit code it counts as a warning.
	unknown
	warning
	critical
	// never is a value of --fail-on that no finding reaches.
	never
)

func (s severity) String() string {
	return [...]string{"ok", "note", "unknown", "warning", "critical", "never"}[s]
}

func (s severity) style() render.Style {
	return [...]render.Style{render.Green, render.Cyan, render.Faint, render.Yellow, render.Red}[s]
}

// finding is one thing that is not as the checklist wants it.
type finding struct {
	Severity severity
	// Nodes is empty if the finding is about the whole cluster.
	Nodes   []string
	Problem string
	Remedy  string
	// Docs is the page of the manual that says more.
	Docs string
}

// JSONFields lists what -o json prints.
func (finding) JSONFields() string { return `severity nodes problem remedy docs` }

// outcome is the result of one check.
type outcome struct {
	Name   string
	Result severity
	// Summary says what was seen, if there are no findings.
	Summary  string
	Findings []finding
}

// JSONFields lists what -o json prints.
func (outcome) JSONFields() string { return `name result summary? findings` }

// add records a finding. Nodes that have the same problem share one.
func (o *outcome) add(f finding, nodes ...string) {
	o.Result = max(o.Result, f.Severity)
	i := slices.IndexFunc(o.Findings, func(other finding) bool {
		return other.Problem == f.Problem && other.Severity == f.Severity
	})
	if i < 0 {
		i = len(o.Findings)
		o.Findings = append(o.Findings, f)
	}
	o.Findings[i].Nodes = slices.Compact(slices.Sorted(slices.Values(append(o.Findings[i].Nodes, nodes...))))
}

// report is the result of all checks.
type report struct {
	ClusterID string
	Result    severity
	Checks    []outcome
}

// JSONFields lists what -o json prints.
func (report) JSONFields() string { return `cluster_id? result checks` }

func (r report) fails(threshold severity) bool {
	return r.Result >= threshold || r.Result == unknown && threshold == warning
}

func (r report) print(s *conn.Session) error {
	if s.Format == render.FormatJSON {
		return render.JSON(s.Out, r)
	}
	return r.printText(s.Out)
}

const (
	// The widths of the columns before the text: the result, and the name of the check.
	resultColumns = 10
	nameColumns   = 14
	// textColumns is the width of the text if the output is no terminal, and the most otherwise.
	textColumns    = 96
	minTextColumns = 30
)

func (r report) printText(out io.Writer) error {
	terminal, columns := render.TerminalOf(out), textColumns
	if terminal != nil {
		columns = min(max(terminal.Columns-resultColumns-nameColumns, minTextColumns), textColumns)
	}
	var text strings.Builder
	entry := func(result severity, name string, paragraphs ...string) {
		margin := terminal.Paint(result.style(), fmt.Sprintf("%-*s", resultColumns, result)) + fmt.Sprintf("%-*s", nameColumns, name)
		for _, rest := range paragraphs {
			for rest = render.OneLine(rest); rest != ""; {
				var line string
				line, rest = render.BreakAt(rest, columns)
				text.WriteString(margin + line + "\n")
				margin = strings.Repeat(" ", resultColumns+nameColumns)
			}
		}
	}
	counts := map[severity]int{}
	for _, check := range r.Checks {
		if len(check.Findings) == 0 {
			entry(check.Result, check.Name, check.Summary)
			counts[check.Result]++
		}
		for _, f := range check.Findings {
			problem := f.Problem
			if len(f.Nodes) > 0 {
				problem = strings.Join(f.Nodes, ", ") + ": " + problem
			}
			entry(f.Severity, check.Name, problem, "Fix: "+f.Remedy, "See "+f.Docs)
			counts[f.Severity]++
		}
	}
	fmt.Fprintf(&text, "\n%d critical, %s, %s",
		counts[critical], render.Plural(counts[warning], "warning"), render.Plural(counts[note], "note"))
	if counts[unknown] > 0 {
		fmt.Fprintf(&text, "; %s could not be made", render.Plural(counts[unknown], "check"))
	}
	_, err := fmt.Fprintln(out, text.String())
	return err
}
