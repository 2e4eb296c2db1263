package docs

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// Clients decide by the error reference what to retry, so it has to list exactly the reasons of the contract, with
// their codes.
func TestErrorReferenceMatchesTheContract(t *testing.T) {
	t.Parallel()
	var want []string
	for _, kind := range carillonv1.ErrorKinds {
		if kind.Reason != "" {
			want = append(want, fmt.Sprintf("| `%s` | %s | %d | %d |", kind.Reason, kind.Code, kind.HTTP, kind.Exit))
		}
	}
	row := regexp.MustCompile("(?m)^\\| `[A-Z_]+` \\|[^|]*\\|[^|]*\\|[^|]*\\|")
	got := row.FindAllString(readFile(t, "docs/reference/errors.md"), -1)
	requireSameRows(t, got, want)
}

// Whoever is woken by an alert follows its link or looks up its name. So every rule has to link to a heading of the manual,
// and the monitoring page has to list it with the same severity and the same link.
func TestEveryAlertLinksToItsRunbookEntry(t *testing.T) {
	t.Parallel()
	var want []string
	rule := regexp.MustCompile(`(?s)^(\w+).*severity: (\w+).*runbook_url: ` + regexp.QuoteMeta(repositoryURL) + `(\S+#\S+)`)
	for _, text := range strings.Split(readFile(t, "deploy/monitoring/alerts.yaml"), "- alert: ")[1:] {
		match := rule.FindStringSubmatch(text)
		if match == nil || !exists(t, match[3]) {
			t.Errorf("this rule lacks a severity, or a runbook_url that leads to a heading: %s", text)
			continue
		}
		want = append(want, strings.Join(match[1:], " "))
	}
	var got []string
	row := regexp.MustCompile("(?m)^\\| `(Carillon\\w+)` \\| (\\w+) \\|.*\\]\\((.*)\\) \\|$")
	for _, match := range row.FindAllStringSubmatch(readFile(t, "docs/operations/monitoring.md"), -1) {
		got = append(got, fmt.Sprint(match[1], " ", match[2], " ", path.Join("docs/operations", match[3])))
	}
	requireSameRows(t, got, want)
}

// requireSameRows compares the beginnings of table rows, in any order.
func requireSameRows(t *testing.T, got, want []string) {
	t.Helper()
	slices.Sort(got)
	slices.Sort(want)
	if len(want) == 0 || !slices.Equal(got, want) {
		t.Fatalf("the page has the rows\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}
