package alerts

import (
	"fmt"
	"math"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

const rulesFile = "../../deploy/monitoring/alerts.yaml"

var (
	// A duration stands after "for:" or "offset", or in brackets. A time in seconds is a product.
	durationPattern = regexp.MustCompile(`(for: |offset |\[)(\d+)([smhd])\b`)
	secondsPattern  = regexp.MustCompile(`\b(\d+) \* (60|3600)\b`)
	alertPattern    = regexp.MustCompile(`- alert: Carillon(\w+)`)
	unitSeconds     = map[string]float64{"s": 1, "m": 60, "h": 3600, "d": 86400, "60": 60, "3600": 3600}
)

// shortInterval is the time between two scrapes, and two evaluations, that goes with the shortened rules.
const shortInterval = "2s"

// shorten takes the square root of the seconds, up to a minute: 45 seconds become 7, and 15 minutes 30. A common factor
// would make the short times shorter than a scrape. This keeps their order, on which some rules rely.
func shorten(count, unit string) time.Duration {
	n, _ := strconv.ParseFloat(count, 64) // the patterns match only digits
	return min(time.Duration(math.Sqrt(n*unitSeconds[unit])*float64(time.Second)), time.Minute)
}

// shortenRules returns the rules with all their times shortened.
func shortenRules(rules string) string {
	rules = durationPattern.ReplaceAllStringFunc(rules, func(text string) string {
		parts := durationPattern.FindStringSubmatch(text)
		return fmt.Sprint(parts[1], shorten(parts[2], parts[3]).Milliseconds(), "ms")
	})
	rules = secondsPattern.ReplaceAllStringFunc(rules, func(text string) string {
		parts := secondsPattern.FindStringSubmatch(text)
		return fmt.Sprintf("%.1f", shorten(parts[1], parts[2]).Seconds())
	})
	return strings.ReplaceAll(rules, "interval: 15s", "interval: "+shortInterval)
}

func readRules(t *testing.T) string {
	t.Helper()
	rules, err := os.ReadFile(rulesFile)
	if err != nil {
		t.Fatal(err)
	}
	return string(rules)
}

// A rule that has never fired for a real fault may never fire at all.
func TestEveryAlertHasAScenario(t *testing.T) {
	t.Parallel()
	var alerts, expected []string
	for _, match := range alertPattern.FindAllStringSubmatch(readRules(t), -1) {
		alerts = append(alerts, match[1])
	}
	for _, s := range scenarios() {
		expected = append(expected, strings.Fields(s.fires)...)
		for name := range strings.FieldsSeq(s.fires + " " + s.mayFire) {
			if !slices.Contains(alerts, name) {
				t.Errorf("the scenario %s names Carillon%s, which is no alert", s.name, name)
			}
		}
	}
	for _, name := range alerts {
		if !slices.Contains(expected, name) {
			t.Errorf("no scenario raises Carillon%s", name)
		}
	}
}
