package transport

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/transport/auth"
	"github.com/carillon-timers/carillon/transport/convert"
)

// A webhook's headers and query may hold the credentials of its receiver. Callers that may only read do not see them.

// credentialName matches the names of headers and query parameters that usually hold a credential.
var credentialName = regexp.MustCompile(`(?i)auth|cookie|token|secret|passw|key|credential|session|jwt|signature|^(sig|code)$`)

// redactCredentials removes the credentials of webhooks from a response, unless the caller may schedule.
func redactCredentials(grant *auth.Grant, resp any) {
	if grant == nil || slices.Contains(grant.Roles, auth.Schedule) || slices.Contains(grant.Roles, auth.Admin) {
		return
	}
	switch m := resp.(type) {
	case *carillonv1.GetResponse:
		redactTimer(m.GetTimer().GetTimer())
	case *carillonv1.ExplainResponse:
		redactTimer(m.GetTimer().GetTimer())
	case *carillonv1.ListRunsResponse:
		redactTimer(m.GetTimer().GetTimer())
	case *carillonv1.ListResponse:
		for _, status := range m.GetTimers() {
			redactTimer(status.Timer)
		}
	case *carillonv1.ListDeadLettersResponse:
		for _, letter := range m.GetLetters() {
			redactTimer(letter.Timer)
		}
	}
}

func redactTimer(t *carillonv1.Timer) {
	if strings.Contains(t.GetNotify(), "://") {
		t.Notify = redactQuery(t.Notify)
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
