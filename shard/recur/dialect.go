package recur

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Other systems write cron expressions that look like ours and mean something else: weekday 6 is Saturday in cron and
// Spring, and Friday in Quartz and AWS. That cannot be guessed. So the caller may name the dialect, which is translated
// here into an expression that every node reads; without one, an expression is read as cron and gets a warning if it
// may be Quartz.

// Dialect is the system for which an expression was written. The numbers are those of the contract.
type Dialect int32

// The dialects.
const (
	DialectUnknown Dialect = iota
	DialectCron
	DialectSpring
	DialectQuartz
	DialectAWS
)

// The places of the fields in an expression with seconds.
const (
	hourField    = 2
	dayField     = 3
	weekdayField = 5
)

var awsForm = regexp.MustCompile(`(?i)^(cron|rate|at) ?\((.*)\)$`)

// CronIn is Cron for an expression of a dialect. The rule's Expr is the translation.
func (z *Zones) CronIn(dialect Dialect, expr, zone string) (*Rule, error) {
	if len(expr) > MaxExprBytes {
		return z.Cron(expr, zone)
	}
	parts := strings.Split(expr, ";")
	for i, part := range parts {
		translated, limit := translate(dialect, part)
		if limit != "" {
			return nil, &Error{Field: "cron", Value: expr, Limit: cmp.Or(z.strayHint(expr), limit)}
		}
		parts[i] = translated
	}
	translated := strings.Join(parts, ";")
	rule, err := z.Cron(translated, zone)
	if wrong, ok := errors.AsType[*Error](err); ok && wrong.Field == "cron" {
		wrong.Value = expr
		wrong.Limit = cmp.Or(z.strayHint(expr), wrong.Limit)
	}
	return rule, err
}

// translate returns one expression as ours; limit says what is wrong with it.
func translate(dialect Dialect, expr string) (translated, limit string) {
	text := strings.Trim(expr, blanks)
	if call := awsForm.FindStringSubmatch(text); call != nil {
		switch function := strings.ToLower(call[1]); {
		case dialect != DialectUnknown && dialect != DialectAWS:
			return "", function + "(...) is an expression of AWS, and another dialect is set"
		case function == "at":
			return "", "at(...) of AWS fires once: give its time as the due time (at), with its zone"
		case function == "rate":
			return "@every " + call[2], ""
		}
		dialect, text = DialectAWS, call[2]
	}
	fields := strings.Fields(strings.ToUpper(text))
	switch {
	case dialect <= DialectCron || strings.HasPrefix(text, "@"):
		return expr, ""
	case dialect == DialectSpring:
		return fromSpring(expr)
	case dialect == DialectQuartz && len(fields) != 6 && len(fields) != 7:
		return "", fmt.Sprintf(`6 or 7 fields in Quartz, as "0 0 9 ? * MON-FRI"; there are %d`, len(fields))
	case dialect == DialectAWS && len(fields) != 6:
		return "", fmt.Sprintf(`6 fields in AWS, as "0 9 ? * MON-FRI *"; there are %d`, len(fields))
	case dialect == DialectAWS:
		fields = slices.Insert(fields, 0, "0")
	}
	return fromQuartz(fields)
}

func isOpen(field string) bool { return field == "*" || field == "?" }

// fromSpring translates an expression of Spring, in which a day must always match both day fields.
func fromSpring(expr string) (translated, limit string) {
	fields := strings.Fields(expr)
	if len(fields) != 6 {
		return "", fmt.Sprintf(`6 fields in Spring, as "0 0 9 * * MON-FRI"; there are %d`, len(fields))
	}
	day, weekday := fields[dayField], fields[weekdayField]
	switch {
	case strings.Contains(weekday, "*/"):
		return "", "the weekdays by name, such as MON,WED,FRI: a step from * does not begin on the same day in Spring"
	case isOpen(weekday), isOpen(day), day[0] == '*', strings.HasPrefix(weekday, bothMark):
		return expr, ""
	}
	at := strings.LastIndex(expr, weekday)
	return expr[:at] + bothMark + expr[at:], ""
}

// fromQuartz translates six fields in upper case, with or without a year behind them. Weekdays become names.
func fromQuartz(written []string) (translated, limit string) {
	if !isOpen(written[dayField]) && !isOpen(written[weekdayField]) {
		return "", `"?" in the day of month or in the day of week, as Quartz and AWS need it`
	}
	fields := make([]string, len(fieldKinds))
	for i := range fields {
		items := strings.Split(written[i], ",")
		for j, item := range items {
			if strings.HasPrefix(item, "/") {
				item = "*" + item
			}
			if i == weekdayField {
				named, ok := nameWeekdays(item, 1)
				if !ok {
					return "", "day of week " + quote(item) + ": in Quartz and AWS numbers from 1 (Sunday) to 7, or names from SUN to SAT"
				}
				item = named
			}
			items[j] = fieldKinds[i].unwrap(item)
		}
		fields[i] = strings.ReplaceAll(strings.Join(items, ","), "?", "*")
	}
	translated = strings.Join(fields, " ")
	if len(written) > len(fields) && !isOpen(written[len(fields)]) {
		return "", fmt.Sprintf("no year: use %s, and give the years as start and end", strconv.Quote(translated))
	}
	return translated, ""
}

// weekdayNumber finds the numbers that are weekdays: not those of a step or behind a #.
var weekdayNumber = regexp.MustCompile(`(^|[-,])\d+`)

// nameWeekdays writes the weekdays of a field as names, where Sunday has the given number; false if a number is none.
func nameWeekdays(field string, sunday int) (named string, ok bool) {
	if field == "L" && sunday == 1 { // Quartz: the last day of the week
		return "SAT", true
	}
	ok = !strings.HasPrefix(field, bothMark) // Quartz has none
	named = weekdayNumber.ReplaceAllStringFunc(field, func(found string) string {
		digits := strings.TrimLeft(found, "-,")
		n, isNumber := number(digits)
		if !isNumber || n < sunday || n > 7 {
			ok = false
			return found
		}
		return strings.TrimSuffix(found, digits) + fieldKinds[weekdayField].names[(n-sunday)%7]
	})
	return named, ok
}

// unwrap writes a range that Quartz lets run over the end, as 22-2 or FRI-MON, as a list. Any other item stays.
func (k *fieldKind) unwrap(item string) string {
	span, stepText, stepped := strings.Cut(item, "/")
	from, to, _ := strings.Cut(span, "-")
	low, okLow := k.value(from)
	high, okHigh := k.value(to)
	step := 1
	if stepped {
		step, _ = number(stepText)
	}
	if !okLow || !okHigh || low <= high || step < 1 {
		return item
	}
	var values []string
	size := k.star - k.low + 1
	for v := low; v <= high+size; v += step {
		index := (v - k.low) % size
		if k.names != nil {
			values = append(values, k.names[index])
		} else {
			values = append(values, strconv.Itoa(k.low+index))
		}
	}
	return strings.Join(values, ",")
}

// DialectWarning says that an expression without a dialect may be one of Quartz, which means other weekdays; mostly
// empty. The signs of Quartz are a "?", or L and # in an expression with seconds.
func DialectWarning(dialect Dialect, expr string) string {
	if dialect != DialectUnknown || !strings.ContainsAny(expr, "?#Ll") {
		return ""
	}
	for part := range strings.SplitSeq(strings.ToUpper(expr), ";") {
		fields := strings.Fields(part)
		if len(fields) < 5 || len(fields) > 6 || awsForm.MatchString(strings.Trim(part, blanks)) {
			continue
		}
		written := fields[len(fields)-1]
		if !strings.Contains(part, "?") && (len(fields) == 5 || !strings.ContainsAny(written, "#L")) {
			continue
		}
		quartz, ok := nameWeekdays(written, 1)
		if !ok || quartz == written {
			continue
		}
		here, there := weekdayWords(written), weekdayWords(quartz)
		if here != there && there != "" {
			return fmt.Sprintf("day of week %q is read as in cron and Spring (1 is Monday): %s. In Quartz and AWS (1 is Sunday) it is %s. "+
				"Write %s for that, or set the dialect to quartz; the dialect cron or spring ends this warning",
				written, here, there, quartz)
		}
	}
	return ""
}

// weekdayWords describes a field of weekdays; empty if it is not valid.
func weekdayWords(field string) string {
	c, _, limit := parseSpec("0 0 * * "+field, nil)
	if limit != "" {
		return ""
	}
	return c.weekdayWords()
}

// foreignHint names the dialect of an expression that was refused, and the line to use; empty if it is of none that is
// known.
func foreignHint(text string) string {
	fields := strings.Fields(strings.ToUpper(text))
	var what, dialect string
	switch {
	case len(fields) == 7:
		what, dialect = "5 or 6 fields; there are 7, as in Quartz", "quartz"
	case len(fields) == 6 && (fields[2] == "?" || fields[4] == "?"):
		what, dialect = "this is an expression of AWS, with the year last", "aws"
		fields = slices.Insert(fields, 0, "0")
	default:
		return jenkinsHint(fields)
	}
	line, _ := fromQuartz(fields[:6])
	if _, _, limit := parseSpec(line, nil); limit != "" {
		return ""
	}
	if !isOpen(fields[6]) {
		if !strings.ContainsAny(fields[6][:1], "12") {
			return "" // no year: perhaps a line of a crontab, with its command
		}
		return fmt.Sprintf("%s: use %q, and give the years as start and end", what, line)
	}
	return fmt.Sprintf("%s: use %q, or set the dialect to %s", what, line, dialect)
}

var jenkinsItem = regexp.MustCompile(`^H(?:\((\d+)-(\d+)\))?(/\d+)?$`)

// jenkinsHint writes H, with which Jenkins spreads jobs, as the first value that it could take.
func jenkinsHint(fields []string) string {
	if len(fields) != 5 {
		return ""
	}
	written := strings.Join(fields, " ")
	for i, field := range fields {
		items := strings.Split(field, ",")
		for j, item := range items {
			switch m := jenkinsItem.FindStringSubmatch(item); {
			case m == nil:
			case m[1] != "" && m[3] != "":
				items[j] = m[1] + "-" + m[2] + m[3]
			case m[1] != "":
				items[j] = m[1]
			case m[3] != "":
				items[j] = "*" + m[3]
			default:
				items[j] = strconv.Itoa(fieldKinds[i+1].low)
			}
		}
		fields[i] = strings.Join(items, ",")
	}
	line := strings.Join(fields, " ")
	if _, _, limit := parseSpec(line, nil); limit != "" || line == written {
		return ""
	}
	return fmt.Sprintf("H is of Jenkins: use %q, and a window to spread the due times", line)
}
