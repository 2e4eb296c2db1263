package transport

import (
	"maps"
	"regexp"
	"strings"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/transport/auth"
	"github.com/carillon-timers/carillon/transport/convert"
)

// A webhook's headers and query may hold the credentials of its receiver. Callers that may only read do not see them.

// credentialName matches the names of headers and query parameters that usually hold a credential.
var credentialName = regexp.MustCompile(`(?i)auth|cookie|token|secret|passw|key|credential|session|jwt|signature|^(sig|code)$`)

// redactCredentials removes the credentials of webhooks from a response, unless the caller may schedule those timers.
func redactCredentials(grant *auth.Grant, resp any) {
	if grant == nil {
		return
	}
	switch m := resp.(type) {
	case *carillonv1.GetResponse:
		redactTimer(grant, m.GetTimer().GetTimer())
	case *carillonv1.ExplainResponse:
		redactTimer(grant, m.GetTimer().GetTimer())
	case *carillonv1.ListRunsResponse:
		redactTimer(grant, m.GetTimer().GetTimer())
	case *carillonv1.ListResponse:
		for _, status := range m.GetTimers() {
			redactTimer(grant, status.Timer)
		}
	case *carillonv1.ListDeadLettersResponse:
		for _, letter := range m.GetLetters() {
			redactTimer(grant, letter.Timer)
		}
	}
}

func redactTimer(grant *auth.Grant, t *carillonv1.Timer) {
	if t == nil || grant.Allows(auth.Schedule, convert.Namespace(t.Namespace), t.Id) == nil {
		return
	}
	if scheme, rest, isURL := strings.Cut(t.GetNotify(), "://"); isURL {
		// Notices often go to a chat service, whose secret is the path.
		if end := strings.IndexAny(rest, "/?"); end >= 0 {
			t.Notify = scheme + "://" + rest[:end] + "/" + convert.Redacted
		}
	}
	if t.GetWebhook() == "" {
		return
	}
	t.Headers = maps.Clone(t.Headers)
	for name := range t.Headers {
		if credentialName.MatchString(name) {
			t.Headers[name] = convert.Redacted
		}
	}
	t.Target = &carillonv1.Timer_Webhook{Webhook: redactQuery(t.GetWebhook())}
}

func redactQuery(url string) string {
	base, query, found := strings.Cut(url, "?")
	if !found {
		return url
	}
	parameters := strings.Split(query, "&")
	for i, parameter := range parameters {
		if name, _, _ := strings.Cut(parameter, "="); credentialName.MatchString(name) {
			parameters[i] = name + "=" + convert.Redacted
		}
	}
	return base + "?" + strings.Join(parameters, "&")
}
