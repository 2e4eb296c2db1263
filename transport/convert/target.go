package convert

import (
	"strings"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/redact"
)

// StoredQueue returns the stored name of the queue that a client names. A name that begins like a URL is the origin of
// a webhook. A URL with more than an origin names no queue, and loses the rest because a job shows its filter to readers.
// The cost: a plain queue whose name begins with "http://" cannot be named in a filter.
func StoredQueue(name string) string {
	if strings.HasPrefix(name, "http://") || strings.HasPrefix(name, "https://") {
		return raftfsm.WebhookQueue(redact.URL(name))
	}
	return name
}

// setTarget sets the queue in which the shard stores the timer, and the URL of a webhook.
func setTarget(s *logv1.Schedule, t *carillonv1.Timer, env Env) error {
	for name, value := range t.Headers {
		if value == redact.Marker {
			return errRedacted("headers[" + apierr.Quote(name) + "]")
		}
	}
	if t.GetWebhook() != "" {
		return setWebhook(s, t, env)
	}
	s.Queue = t.GetQueue()
	if s.Queue == "" {
		return apierr.InvalidBecause("target", "(none)", "a queue or a webhook must be set")
	}
	return CheckText("queue", s.Queue, raftfsm.MaxQueueBytes)
}

func setWebhook(s *logv1.Schedule, t *carillonv1.Timer, env Env) (err error) {
	s.Queue, err = webhookQueue(t.GetWebhook(), env.CheckWebhookURL)
	if err != nil {
		return err
	}
	extraOf(s).Webhook = t.GetWebhook()
	if env.CheckWebhookHeaders == nil {
		return nil
	}
	return env.CheckWebhookHeaders(t.ContentType, t.Headers)
}

// webhookQueue checks the URL of a webhook, and returns the queue of its timers. checkURL is Config.CheckWebhookURL.
func webhookQueue(url string, checkURL func(url string) (origin string, err error)) (string, error) {
	if checkURL == nil {
		return "", &shard.NotSupportedError{Field: "webhook"}
	}
	if err := checkUTF8("webhook", url); err != nil {
		return "", err
	}
	origin, err := checkURL(url)
	switch {
	case err != nil:
		return "", err
	case len(origin) > raftfsm.MaxOriginBytes:
		return "", apierr.Invalid("webhook", apierr.Quote(url), "scheme, host and port of "+atMostBytes(raftfsm.MaxOriginBytes))
	case strings.Contains(url, redact.Marker):
		return "", errRedacted("webhook")
	}
	return raftfsm.WebhookQueue(origin), nil
}

// errRedacted refuses a timer that was exported with a read-only token: it would be delivered without its credentials.
func errRedacted(field string) error {
	return apierr.Invalid(field, redact.Marker, "the real credential; export with a token that has the role schedule")
}

// fillTarget is the inverse of setTarget. Of a finished webhook timer only the origin is left.
func fillTarget(t *carillonv1.Timer, queue, webhookURL string) {
	switch {
	case webhookURL != "":
		t.Target = &carillonv1.Timer_Webhook{Webhook: webhookURL}
	case raftfsm.IsWebhookQueue(queue):
		t.Target = &carillonv1.Timer_Webhook{Webhook: raftfsm.PublicQueue(queue)}
	default:
		t.Target = &carillonv1.Timer_Queue{Queue: queue}
	}
}
