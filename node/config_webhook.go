package node

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport/webhook"
)

// MaxWebhookConcurrency is the most that WebhookConfig.Concurrency may be.
const MaxWebhookConcurrency = webhook.MaxConcurrency

// WebhookConfig says how timers are posted to webhooks. All nodes of a cluster should say the same.
type WebhookConfig struct {
	// Allow lists what may be posted to beyond public addresses: CIDRs, addresses, host names, or *. and the end of names.
	// Default: nothing.
	Allow []string
	// SecretsFile has a line for each namespace whose posts are signed: the namespace and one or two secrets (whsec_...), the
	// newer first. It is read again when it has changed. Empty: no post is signed.
	SecretsFile string
	// Concurrency is how many posts one host may have at the same time from this node, 1 to 1,000; 16 by default.
	Concurrency int
	// AutoConcurrency adapts that number to what each host sustains, up to 512, and Concurrency is ignored. Default: off.
	AutoConcurrency bool
	// Rate is how many posts one host gets in a second from this node, at most 100,000; 0, the default, means no limit.
	Rate int
	// Timeout bounds one post, 100 ms to 1 h; 15 s by default. A timer whose lease is shorter gets less.
	Timeout time.Duration
	// Redirects is how many redirects (307 and 308) are followed, 0 to 10; 0 by default.
	Redirects int
}

func defaultWebhookConfig() WebhookConfig {
	c := webhook.DefaultConfig()
	return WebhookConfig{Concurrency: c.Concurrency, Rate: c.Rate, Timeout: c.Timeout, Redirects: c.Redirects}
}

// Validate names the first field that is wrong, its value and the limit: a *ConfigError. It does not read the file.
func (c WebhookConfig) Validate() error {
	if strings.Contains(c.SecretsFile, "whsec_") { // an error about the file would print it
		return invalid("Webhooks.SecretsFile", "(a secret)", "the name of a file with lines as: default whsec_...")
	}
	wc, err := c.config()
	if err == nil {
		wc.Now, wc.Monotonic, wc.Settle = time.Now, time.Now, func(context.Context, *raftfsm.Command) error { return nil }
		err = wc.Validate()
	}
	var refused *shard.InvalidError
	if errors.As(err, &refused) {
		return invalid("Webhooks."+refused.Field, refused.Value, refused.Limit)
	}
	return err
}

// config is the part of the Poster's config that comes from here.
func (c WebhookConfig) config() (webhook.Config, error) {
	wc := webhook.DefaultConfig()
	var err error
	wc.Policy, err = webhook.NewPolicy(c.Allow)
	wc.Concurrency, wc.Rate, wc.Timeout, wc.Redirects = c.Concurrency, c.Rate, c.Timeout, c.Redirects
	wc.AutoConcurrency = c.AutoConcurrency
	return wc, err
}
