package main

import (
	"strings"
	"testing"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
)

func TestWrongWebhookFlags(t *testing.T) {
	t.Parallel()
	for flag, part := range map[string]string{
		"--webhook-allow=10.0.0.1/8": "10.0.0.0/8",
		"--webhook-concurrency=0":    `invalid --webhook-concurrency "0": expected 1 to 1000, or auto`,
		"--webhook-concurrency=many": `invalid --webhook-concurrency "many": expected 1 to 1000, or auto`,
		"--webhook-rate=-1":          `invalid --webhook-rate "-1"`,
		"--webhook-timeout=1ms":      `invalid --webhook-timeout "1ms"`,
		"--webhook-redirects=11":     `invalid --webhook-redirects "11"`,
	} {
		if got := carillon(t, "", "server", "--id", "n1", "--dir", t.TempDir(), flag); got.code != exit.Usage ||
			!strings.Contains(got.errs, part) {
			t.Errorf("%s: %v, want %q", flag, got, part)
		}
	}
}
