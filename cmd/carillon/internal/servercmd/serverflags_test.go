package servercmd

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/carillon-timers/carillon/node"
)

func TestWebhookFlags(t *testing.T) {
	t.Parallel()
	c := node.DefaultConfig().Webhooks
	f := pflag.NewFlagSet("server", pflag.ContinueOnError)
	webhookFlags(f, &c)
	err := f.Parse([]string{
		"--webhook-allow",
		"10.0.0.0/8,*.svc",
		"--webhook-allow",
		"hooks",
		"--webhook-secrets",
		"s",
		"--webhook-concurrency",
		"3",
		"--webhook-rate",
		"50",
		"--webhook-timeout",
		"2s",
		"--webhook-redirects",
		"1",
	})
	want := node.WebhookConfig{SecretsFile: "s", Concurrency: 3, Rate: 50, Timeout: 2 * time.Second, Redirects: 1}
	allow := []string{"10.0.0.0/8", "*.svc", "hooks"}
	if err != nil || !slices.Equal(c.Allow, allow) {
		t.Errorf("allow %q, %v; want %q", c.Allow, err, allow)
	}
	c.Allow = nil
	if got := c; got.SecretsFile != want.SecretsFile || got.Concurrency != want.Concurrency || got.Rate != want.Rate ||
		got.Timeout != want.Timeout || got.Redirects != want.Redirects {
		t.Errorf("%+v, want %+v", got, want)
	}
}

func TestAutoWebhookConcurrency(t *testing.T) {
	t.Parallel()
	c := node.DefaultConfig().Webhooks
	f := pflag.NewFlagSet("server", pflag.ContinueOnError)
	webhookFlags(f, &c)
	for _, value := range []string{"auto", "8"} {
		err := f.Set("webhook-concurrency", value)
		shown := f.Lookup("webhook-concurrency").Value.String()
		if err != nil || c.Validate() != nil || c.AutoConcurrency != (value == "auto") || shown != value {
			t.Errorf("%s: %+v, shown as %s, %v", value, c, shown, err)
		}
	}
}

func TestClusterFlags(t *testing.T) {
	t.Parallel()
	for arg, want := range map[string]string{
		"--replace-dead-after=never": "<nil>",
		"--replace-dead-after=0":     "<nil>",
		"--replace-dead-after=30m":   "<nil>",
		"--replace-dead-after=30":    "with a unit",
		"--hold-feature-level=2":     fmt.Sprint("3 to ", node.NewestLevel),
		"--failure-domain=-":         "no domain",
	} {
		c := node.DefaultConfig()
		f := pflag.NewFlagSet("server", pflag.ContinueOnError)
		clusterFlags(f, &c)
		err := f.Parse([]string{"--id=n1", "--dir=d", arg})
		if err == nil {
			err = c.Validate()
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", arg, err, want)
		}
	}
}

func TestFarTimerFlags(t *testing.T) {
	t.Parallel()
	for arg, want := range map[string]string{
		"--far-horizon=2d":           fmt.Sprint(node.FarTimerMemoryAuto, " 48h0m0s 0s"),
		"--far-timer-memory=off":     fmt.Sprint(node.FarTimerMemoryOff, " 0s"),
		"--far-timer-memory=0":       fmt.Sprint(node.FarTimerMemoryNone, " 0s"),
		"--far-timer-memory=1KiB":    "got 1024 0s",
		"--far-timer-memory=128":     "a size with a unit",
		"--far-timer-memory=2000000": "got 2000000 0s",
		"--far-timer-memory=-1":      "a size such as 128MiB",
		"--far-timer-memory=lots":    "a size such as 128MiB",
		"--far-horizon=1s":           `--far-horizon "1s": expected 2s to 365d`,
		"--far-horizon=off":          "expected a duration from 2s to 365d",
		"--far-horizon=99999d":       `--far-horizon "99999d": expected 2s to 365d`,
		"--scrub-every=0":            "expected 1s to 365d",
	} {
		c := node.DefaultConfig()
		c.ID, c.Dir = "n1", "d"
		f := pflag.NewFlagSet("server", pflag.ContinueOnError)
		farTimerFlags(f, &c)
		err := f.Parse([]string{arg})
		if invalid := c.Validate(); invalid != nil {
			err = flagError(invalid)
		}
		got := fmt.Sprint("got ", c.FarTimerMemory, " ", c.FarHorizon, " ", c.ScrubEvery)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", arg, got, want)
		}
	}
}
