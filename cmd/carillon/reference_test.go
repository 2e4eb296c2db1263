package main

import (
	"flag"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/outboxcmd"
	"github.com/carillon-timers/carillon/node"
)

var update = flag.Bool("update", false, "write the tables of docs/reference/cli.md and docs/reference/metrics.md")

const (
	tablesBegin = "<!-- The tables are written by: go test ./cmd/carillon -run Tables -update -->\n"
	tablesEnd   = "<!-- end of the tables -->\n"
)

// checkTables compares the tables of a page with what the code says, or writes them.
func checkTables(t *testing.T, page, want string) {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, begins := strings.Cut(string(text), tablesBegin)
	tables, after, ends := strings.Cut(rest, tablesEnd)
	switch {
	case !begins || !ends:
		t.Fatalf("%s has no place for the tables", page)
	case tables == want:
	case !*update:
		t.Fatalf("the tables of %s are not what the code says: run this test with -update", page)
	default:
		if err := os.WriteFile(page, []byte(before+tablesBegin+want+tablesEnd+after), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// The tables of docs/reference/cli.md are made from the flags, so they tell of each option, and of none that is not
// there.
func TestOptionsTables(t *testing.T) {
	checkTables(t, "../../docs/reference/cli.md", optionTables())
}

// The table of docs/reference/metrics.md is made from what a node registers.
func TestMetricsTables(t *testing.T) {
	var b strings.Builder
	b.WriteString("\nmetric | meaning\n---|---\n")
	for _, m := range node.Metrics() {
		name := m.Name
		if len(m.Labels) > 0 {
			name += "{" + strings.Join(m.Labels, ",") + "}"
		}
		help := strings.TrimSuffix(m.Help, ".")
		if m.Histogram {
			help += " (histogram)"
		}
		fmt.Fprintf(&b, "`%s` | %s\n", name, help)
	}
	b.WriteString("\nThe relay, `carillon outbox`, has metrics of its own:\n\nmetric | meaning\n---|---\n")
	for _, m := range outboxcmd.Metrics {
		name := m.Name
		if len(m.Labels) > 0 {
			name += "{" + strings.Join(m.Labels, ",") + "}"
		}
		fmt.Fprintf(&b, "`%s` | %s\n", name, strings.TrimSuffix(m.Help, "."))
	}
	checkTables(t, "../../docs/reference/metrics.md", b.String()+"\n")
}

// tableOrder is that in which a reader meets the commands; the others come behind. What get takes, all take that ask a
// cluster.
var tableOrder = []string{
	"get",
	"schedule",
	"preview",
	"reschedule",
	"cancel",
	"pause",
	"resume",
	"fire",
	"list",
	"count",
	"work",
	"dead",
	"forecast",
	"server",
	"dev",
}

// optionTables has a table for each command with options of its own. One that means the same as that of a command above
// is only named.
func optionTables() string {
	var b strings.Builder
	said := map[string]string{} // an option's meaning to its default
	commands := slices.Clone(newRootCommand().Commands())
	place := func(c *cobra.Command) int {
		if i := slices.Index(tableOrder, c.Name()); i >= 0 {
			return i
		}
		return len(tableOrder)
	}
	slices.SortStableFunc(commands, func(a, b *cobra.Command) int { return place(a) - place(b) })
	for _, top := range commands {
		for _, c := range append([]*cobra.Command{top}, top.Commands()...) {
			if !c.HasSubCommands() || c.Flags().HasFlags() {
				optionTable(&b, c, said)
			}
		}
	}
	return b.String()
}

func optionTable(b *strings.Builder, c *cobra.Command, said map[string]string) {
	ofAll := c.Name() == tableOrder[0]
	header := "flag | meaning\n---|---\n"
	if goTypes[sdkPath(c)] != nil {
		header = "flag | Go | meaning\n---|---|---\n"
	}
	var rows, also []string
	c.Flags().VisitAll(func(f *pflag.Flag) {
		placeholder, usage := pflag.UnquoteUsage(f)
		value := strings.Trim(f.DefValue, "[]")
		if value == "0" || value == "false" {
			value = ""
		}
		before, known := said[f.Name+usage]
		switch {
		case f.Name == "help" || known && before == "of all":
			return
		case known && value == before:
			also = append(also, "`--"+f.Name+"`")
			return
		case known:
			also = append(also, "`--"+f.Name+"` ("+value+")")
			return
		}
		if said[f.Name+usage] = value; ofAll {
			said[f.Name+usage] = "of all"
		}
		if value != "" {
			usage += " (default " + value + ")"
		}
		placeholder, usage = strings.ReplaceAll(placeholder, "|", `\|`), strings.ReplaceAll(usage, "|", `\|`)
		row := "`" + strings.TrimSpace("--"+f.Name+" "+placeholder) + "` | "
		if goTypes[sdkPath(c)] != nil {
			row += goField(c, f.Name) + " | "
		}
		rows = append(rows, row+strings.NewReplacer("\n", " ", "*", `\*`).Replace(usage)+"\n")
	})
	if len(rows) > 0 {
		title := "`" + c.CommandPath() + "`"
		if ofAll {
			title += " and all other client commands"
		}
		fmt.Fprintf(b, "\n## %s\n\n%s%s", title, header, strings.Join(rows, ""))
		if len(also) > 0 {
			fmt.Fprintf(b, "\nAlso these flags, described above: %s.\n", strings.Join(also, ", "))
		}
	}
}

// goTypes are those of the SDK that carry what a command's options say.
var goTypes = map[string][]any{
	"schedule":     {client.Timer{}, client.Repeat{}, client.RetryPolicy{}},
	"preview":      {client.PreviewQuery{}},
	"reschedule":   {client.Move{}},
	"cancel":       {client.Cancellation{}},
	"pause":        {client.Pause{}},
	"resume":       {client.Change{}},
	"fire":         {client.Change{}},
	"list":         {client.ListQuery{}, client.Filter{}},
	"count":        {client.CountQuery{}, client.Filter{}},
	"work":         {client.WorkOptions{}},
	"dead list":    {client.DeadQuery{}},
	"dead groups":  {client.DeadQuery{}},
	"finished":     {client.FinishedQuery{}},
	"dead redrive": {client.Letters{}},
	"dead purge":   {client.Letters{}},
	"forecast":     {client.ForecastQuery{}},
}

// goNames are the fields that are not called as their options.
var goNames = map[string]string{
	"in":           "After",
	"count":        "MaxCount",
	"at":           "Due",
	"expires":      "Expiry",
	"catch-up":     "MaxCatchUp",
	"max-late":     "MaxLateness",
	"data":         "Payload",
	"header":       "Headers",
	"label":        "Labels",
	"state":        "States",
	"outcome":      "States",
	"since":        "From",
	"until":        "Before",
	"backoff":      "InitialBackoff",
	"stop-timeout": "DrainTimeout",
}

// sdkPath names a command in goTypes.
func sdkPath(c *cobra.Command) string { return strings.TrimPrefix(c.CommandPath(), "carillon ") }

// goField is the field of the SDK that an option sets; nothing if there is none.
func goField(c *cobra.Command, option string) string {
	for _, name := range []string{strings.ReplaceAll(option, "-", ""), goNames[option]} {
		for _, v := range goTypes[sdkPath(c)] {
			of := reflect.TypeOf(v)
			for _, field := range reflect.VisibleFields(of) {
				if strings.EqualFold(field.Name, name) {
					return "`" + of.Name() + "." + field.Name + "`"
				}
			}
		}
	}
	return ""
}
