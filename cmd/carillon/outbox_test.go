package main

import (
	"strings"
	"testing"
)

// The SQL is run again at each upgrade, perhaps in a shell that is set up for another namespace.
func TestOnlyTheFlagChangesTheOutboxsDefaultNamespace(t *testing.T) {
	t.Setenv("CARILLON_NAMESPACE", "other")
	for flags, want := range map[string]int{"--print-sql": 0, "--print-sql --namespace shop": 1} {
		var out strings.Builder
		code := run(t.Context(), strings.Fields("outbox "+flags), nil, &out, &out)
		if got := strings.Count(out.String(), "SET default_namespace"); code != 0 || got != want {
			t.Errorf("%s: exit code %d, and the default is set %d times, want %d", flags, code, got, want)
		}
	}
}
