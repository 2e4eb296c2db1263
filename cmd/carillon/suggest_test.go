package main

import (
	"strings"
	"testing"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
)

// People who typed the word of an SDK or of another scheduler were told only that it is unknown.
func TestUnknownWordsGetSuggestions(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		"schedule a --delay 1s":   "unknown flag: --delay; did you mean --in?",
		"schedule a --payload=x":  "unknown flag: --payload; did you mean --data?",
		"schedule a --qeue q":     "unknown flag: --qeue; did you mean --queue?",
		"schedule a --url x":      "unknown flag: --url; did you mean --webhook?",
		"get a --url x":           "unknown flag: --url; did you mean --addr?",
		"get a --payload x":       "unknown flag: --payload; see carillon get --help",
		"delete a --namespace ns": `unknown command "delete"; did you mean "carillon cancel"?`,
		"status":                  `unknown command "status"; did you mean "carillon cluster status" or "carillon get"?`,
		"purge --all":             `unknown command "purge"; did you mean "carillon dead purge"?`,
		"lst":                     `unknown command "lst"; did you mean "carillon list"?`,
		"frobnicate":              `unknown command "frobnicate"; see carillon --help`,
	} {
		var out, errs strings.Builder
		code := run(t.Context(), strings.Fields(line), strings.NewReader(""), &out, &errs)
		if got := strings.TrimSpace(errs.String()); code != exit.Usage || got != "carillon: "+want {
			t.Errorf("%s: exit code %d and %q, want %q", line, code, got, want)
		}
	}
}
