package recur

import (
	"fmt"
	"strings"
)

// This file reads the syntax of iCalendar (RFC 5545, section 3.1): folded lines, properties and nested components.

// property is one content line, as DTSTART;TZID=Europe/Berlin:20300107T090000.
type property struct {
	line   int    // where it begins in the file
	name   string // in upper case
	params string // as written, each behind a ";"
	value  string
}

// component is what lies between BEGIN and END.
type component struct {
	begin      property // its value is the name, in upper case
	properties []property
	children   []*component
}

// maxNesting is above the depth of any real file: calendar, event, alarm.
const maxNesting = 8

const wholeFile = "an iCalendar file, whole from BEGIN:VCALENDAR to END:VCALENDAR"

// refuse is the error of a property.
func (p property) refuse(format string, args ...any) *Error {
	limit := fmt.Sprintf("line %d: ", p.line) + fmt.Sprintf(format, args...)
	return &Error{Field: "ical", Value: p.name + p.params + ":" + p.value, Limit: limit}
}

// param returns the value of a parameter without its quotes; empty if there is none.
func (p property) param(name string) string {
	for rest := p.params; rest != ""; {
		rest = rest[1:]
		end := indexUnquoted(rest, ';')
		key, value, _ := strings.Cut(rest[:end], "=")
		if strings.EqualFold(strings.TrimSpace(key), name) {
			return strings.Trim(strings.TrimSpace(value), `"`)
		}
		rest = rest[end:]
	}
	return ""
}

// compact is the value of a property that is no text: in upper case, and without the spaces that editors leave.
func (p property) compact() string { return strings.ToUpper(strings.Join(strings.Fields(p.value), "")) }

var textEscapes = strings.NewReplacer(`\\`, `\`, `\,`, ",", `\;`, ";", `\n`, "\n", `\N`, "\n")

// firstLine is the first line of a value that is a text.
func (p property) firstLine() string {
	line, _, _ := strings.Cut(textEscapes.Replace(p.value), "\n")
	return strings.TrimSpace(line)
}

// indexUnquoted finds a character outside of double quotes; the length of the text if it is not there.
func indexUnquoted(text string, c byte) int {
	quoted := false
	for i := range len(text) {
		if text[i] == '"' {
			quoted = !quoted
		} else if text[i] == c && !quoted {
			return i
		}
	}
	return len(text)
}

// all returns the properties of a name.
func (c *component) all(name string) (found []property) {
	for _, p := range c.properties {
		if p.name == name {
			found = append(found, p)
		}
	}
	return found
}

// first returns the first property of a name; its line is 0 if there is none.
func (c *component) first(name string) property {
	for _, p := range c.properties {
		if p.name == name {
			return p
		}
	}
	return property{}
}

// unfold calls visit for each line that is not empty, joined with the lines that continue it.
func unfold(text string, visit func(number int, line string) error) error {
	var joined strings.Builder
	begin := 0
	flush := func() error {
		line := strings.TrimSpace(strings.TrimPrefix(joined.String(), "\ufeff")) // files that were concatenated have several marks
		joined.Reset()
		if line == "" {
			return nil
		}
		return visit(begin, line)
	}
	number := 0
	for line := range strings.SplitSeq(strings.NewReplacer("\r\r\n", "\n", "\r\n", "\n", "\r", "\n").Replace(text), "\n") {
		number++
		switch {
		case line == "":
		case (line[0] == ' ' || line[0] == '\t') && joined.Len() > 0:
			joined.WriteString(line[1:])
		default:
			if err := flush(); err != nil {
				return err
			}
			begin = number
			joined.WriteString(line)
		}
	}
	return flush()
}

func readProperty(number int, line string) (property, error) {
	colon := indexUnquoted(line, ':')
	if colon == len(line) {
		limit := fmt.Sprintf("line %d: expected NAME:VALUE, as in %s", number, wholeFile)
		return property{}, &Error{Field: "ical", Value: line, Limit: limit}
	}
	nameEnd := indexUnquoted(line[:colon], ';')
	return property{
		line:   number,
		name:   strings.ToUpper(strings.TrimSpace(line[:nameEnd])),
		params: line[nameEnd:colon],
		value:  strings.TrimSpace(line[colon+1:]),
	}, nil
}

// readCalendars returns the VCALENDARs of a file.
func readCalendars(text string, work *budget) ([]*component, error) {
	file := &component{}
	open := []*component{file}
	err := unfold(text, func(number int, line string) error {
		p, err := readProperty(number, line)
		if err != nil {
			return err
		}
		inner := open[len(open)-1]
		switch {
		case inner == file && (p.name != "BEGIN" || p.compact() != "VCALENDAR"):
			return p.refuse("expected %s", wholeFile)
		case p.name == "BEGIN" && (len(open) > maxNesting || p.compact() == "VEVENT" && len(open) != 2),
			p.name == "END" && p.compact() != inner.begin.value:
			return p.refuse("expected END:%.40s for the BEGIN in line %d", inner.begin.value, inner.begin.line)
		case p.name == "BEGIN":
			p.value = p.compact()
			child := &component{begin: p}
			inner.children = append(inner.children, child)
			open = append(open, child)
		case p.name == "END":
			open = open[:len(open)-1]
		default:
			inner.properties = append(inner.properties, p)
		}
		return work.spend(p, lineSteps)
	})
	if err == nil && len(open) > 1 {
		err = open[len(open)-1].begin.refuse("its END is missing; expected %s", wholeFile)
	}
	return file.children, err
}
