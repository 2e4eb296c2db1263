package render

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// A terminal would wrap the rows of a wide table at its edge, and the columns would be lost. So a table for a terminal
// first drops its least important columns, and then wraps the cells of its widest ones.

const (
	columnGap = 2
	// A table with up to keptColumns columns drops none.
	keptColumns = 5
)

// droppable are the columns that may be dropped, in that order. The first column of a table never is.
var droppable = []string{
	"GOSSIP", "PEER", "VOTER", "BYTES", "EPOCH", "APPLIED", "DUE", "DIED", "HTTP", "FAILED", "LABELS", "VERSION",
	"STARTED", "ATTEMPTS", "IN FLIGHT", "FAILURES", "LAST SUCCESS", "REPEAT",
}

// stateStyles colour the cells that name a state.
var stateStyles = map[string]Style{
	"pending":   Cyan,
	"firing":    Yellow,
	"paused":    Yellow,
	"waits":     Yellow,
	"fired":     Green,
	"acked":     Green,
	"healthy":   Green,
	"ready":     Green,
	"dead":      Red,
	"expired":   Red,
	"failed":    Red,
	"lapsed":    Red,
	"not ready": Red,
	"silent":    Red,
	"succeeded": Green,
	"retrying":  Red,
	"skipped":   Faint,
	"cancelled": Faint,
	"-":         Faint,
}

// styleOfCell colours a state. One that is followed by a problem, as in "pending (retrying)", is red.
func styleOfCell(cell string) Style {
	state, _, hasRemark := strings.Cut(cell, " (")
	if hasRemark && (state == "pending" || state == "firing") {
		return Red
	}
	return stateStyles[cell]
}

func (t *Terminal) printTable(header []string, rows [][]string) error {
	if header != nil {
		rows = append([][]string{header}, rows...)
	}
	widths, dropped := t.layOut(header, rows)

	var out strings.Builder
	for n, cells := range rows {
		t.writeRow(&out, cells, widths, func(column int) Style {
			isTitle := header != nil && n == 0 || header == nil && column == 0
			if isTitle {
				return Bold
			}
			return styleOfCell(cells[column])
		})
	}
	if len(dropped) > 0 {
		hint := "Widen the window, or pipe to cat, to also see " + strings.Join(dropped, ", ") + "."
		fmt.Fprintln(&out, t.Paint(Faint, hint))
	}
	_, err := io.WriteString(t, out.String())
	return err
}

// writeRow writes as many lines as the longest cell needs.
func (t *Terminal) writeRow(out io.Writer, cells []string, widths []int, styleOf func(column int) Style) {
	rest := slices.Clone(cells)
	for strings.Join(rest, "") != "" {
		line := ""
		for i := range rest {
			if widths[i] == 0 {
				rest[i] = ""
				continue
			}
			var part string
			part, rest[i] = BreakAt(rest[i], widths[i])
			padding := widths[i] - DisplayWidth(part) + columnGap
			line += t.Paint(styleOf(i), part) + strings.Repeat(" ", padding)
		}
		fmt.Fprintln(out, strings.TrimRight(line, " "))
	}
}

// layOut returns the width of each column, which is 0 for one that is dropped, and the names of the dropped columns.
func (t *Terminal) layOut(header []string, rows [][]string) (widths []int, dropped []string) {
	for _, cells := range rows {
		for i, cell := range cells {
			if i == len(widths) {
				widths = append(widths, 0)
			}
			widths[i] = max(widths[i], DisplayWidth(cell))
		}
	}

	for _, name := range droppable {
		i := slices.Index(header, name)
		if i > 0 && len(header) > keptColumns && tableWidth(widths) > t.Columns {
			widths[i] = 0
			dropped = append(dropped, name)
		}
	}

	// The first column names the row and gets copied into commands, so it is not wrapped unless it is very wide.
	shrinkable := widths
	if len(widths) > 1 && widths[0] <= t.Columns*2/5 {
		shrinkable = widths[1:]
	}
	for tableWidth(widths) > t.Columns && slices.Max(shrinkable) > MinColumns {
		widest := slices.Index(shrinkable, slices.Max(shrinkable))
		shrinkable[widest]--
	}
	return widths, dropped
}

func tableWidth(widths []int) int {
	total := -columnGap
	for _, w := range widths {
		if w > 0 {
			total += w + columnGap
		}
	}
	return total
}
