package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/term"
	"golang.org/x/text/width"
)

// This file fits tables to a terminal, and colours them. What goes to a pipe or a file has all columns, and no colours.

// terminal is a writer that a person looks at.
type terminal struct {
	io.Writer
	columns, lines int
	colours        bool
}

// terminalOf is nil if the writer is none.
func terminalOf(w io.Writer) *terminal {
	switch w := w.(type) {
	case *terminal:
		return w
	case *os.File:
		if columns, lines, err := term.GetSize(int(w.Fd())); err == nil {
			return &terminal{w, cmp.Or(columns, 80), cmp.Or(lines, 24), os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"}
		}
	}
	return nil
}

// style is a parameter of the escape sequence SGR.
type style string

const bold, faint, red, green, yellow, cyan style = "1", "2", "31", "32", "33", "36"

// styles are those of the cells that say how something stands.
var styles = map[string]style{
	"pending": cyan, "firing": yellow, "paused": yellow, "waits": yellow, "fired": green, "acked": green, "healthy": green, "ready": green,
	"dead": red, "expired": red, "failed": red, "lapsed": red, "not ready": red, "silent": red, "cancelled": faint, "-": faint,
}

func (t *terminal) paint(s style, text string) string {
	if t == nil || !t.colours || s == "" || text == "" {
		return text
	}
	return "\x1b[" + string(s) + "m" + text + "\x1b[0m"
}

// expendable columns go, in this order, while a table is too wide; the first of a table never does.
var expendable = []string{"GOSSIP", "PEER", "VOTER", "BYTES", "EPOCH", "APPLIED", "DUE", "DIED", "HTTP", "FAILED", "LABELS", "VERSION", "ATTEMPTS"}

const (
	columnGap    = 2
	leastColumns = 8
)

// printTable prints rows, under a header if there is one. If leaving out columns is not enough, the widest go on in further lines.
func (t *terminal) printTable(header []string, rows [][]string) error {
	if header != nil {
		rows = append([][]string{header}, rows...)
	}
	widths, hidden := t.layOut(header, rows)
	var b strings.Builder
	for n, cells := range rows {
		for rest := slices.Clone(cells); strings.Join(rest, "") != ""; {
			line := ""
			for i := range rest {
				if widths[i] == 0 {
					rest[i] = ""
					continue
				}
				s, part := styles[cells[i]], ""
				if n == 0 && header != nil || i == 0 && header == nil {
					s = bold
				}
				part, rest[i] = breakAt(rest[i], widths[i])
				line += t.paint(s, part) + strings.Repeat(" ", widths[i]-widthOf(part)+columnGap)
			}
			fmt.Fprintln(&b, strings.TrimRight(line, " "))
		}
	}
	if len(hidden) > 0 {
		fmt.Fprintln(&b, t.paint(faint, "A wider window, or | cat, also shows "+strings.Join(hidden, ", ")+"."))
	}
	_, err := io.WriteString(t, b.String())
	return err
}

// layOut gives each column its width; 0 to those that are left out.
func (t *terminal) layOut(header []string, rows [][]string) (widths []int, hidden []string) {
	for _, cells := range rows {
		widths = append(widths, make([]int, max(0, len(cells)-len(widths)))...)
		for i, cell := range cells {
			widths[i] = max(widths[i], widthOf(cell))
		}
	}
	tooWide := func() bool {
		total := -columnGap
		for _, w := range widths {
			total += w + min(w, 1)*columnGap
		}
		return total > t.columns
	}
	for _, name := range expendable {
		if i := slices.Index(header, name); i > 0 && len(header) > 5 && tooWide() {
			widths[i], hidden = 0, append(hidden, name)
		}
	}
	yielding := widths
	if len(widths) > 1 && widths[0] <= t.columns*2/5 { // what names a row is copied into commands, so it stays in one piece
		yielding = widths[1:]
	}
	for tooWide() && slices.Max(yielding) > leastColumns {
		yielding[slices.Index(yielding, slices.Max(yielding))]--
	}
	return widths, hidden
}

// breakAt splits off what fits so many columns, at a blank if there is one, else behind a sign: so no number is cut in two.
func breakAt(text string, columns int) (line, rest string) {
	for i, r := range text {
		if columns -= widthOf(string(r)); columns >= 0 {
			continue
		}
		if blank := strings.LastIndexByte(text[:i+1], ' '); blank > 0 {
			return text[:blank], text[blank+1:]
		}
		if sign := strings.LastIndexAny(text[:i], "=-/:,"); sign > 0 {
			i = sign + 1
		}
		return text[:i], text[i:]
	}
	return text, ""
}

func widthOf(text string) (columns int) {
	for _, r := range text {
		switch kind := width.LookupRune(r).Kind(); {
		case unicode.Is(unicode.Mn, r):
		case kind == width.EastAsianWide || kind == width.EastAsianFullwidth:
			columns += 2
		default:
			columns++
		}
	}
	return columns
}

// reflow breaks the paragraphs of a help anew; those with indented lines are tables, and stay.
func (t *terminal) reflow(text string) string {
	paragraphs := strings.Split(text, "\n\n")
	for i, p := range paragraphs {
		if strings.Contains("\n"+p, "\n ") {
			continue
		}
		var lines []string
		for line, rest := "", oneLine(p); rest != ""; lines = append(lines, line) {
			line, rest = breakAt(rest, min(max(t.columns, leastColumns), 120))
		}
		paragraphs[i] = strings.Join(lines, "\n")
	}
	return strings.Join(paragraphs, "\n\n")
}
