package redact

import (
	"cmp"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/carillon-timers/carillon/raftfsm"
)

// credentialWords are in the names of headers and parameters that hold a credential.
const credentialWords = `authorization|cookie|token|secret|passw|credential|jwt|bearer|(api|access|private).?key`

var (
	// credentialName is for the headers of a queue's timer, among which routing-key and session-id are common.
	credentialName = regexp.MustCompile(`(?i)` + credentialWords)
	// webhookCredentialName also matches what only may be a credential, since most receivers ask for one.
	webhookCredentialName = regexp.MustCompile(
		`(?i)` + credentialWords + `|auth|key|session|signature|hmac|^(sig|code)$|(^|[-_])(pass|pwd)$`)
)

// Header reports whether a header of a timer holds a credential.
func Header(timer *raftfsm.Record, name string) bool {
	if timer.Extra.GetWebhook() == "" {
		return credentialName.MatchString(name)
	}
	return webhookCredentialName.MatchString(name)
}

// Webhook returns the URL of a timer's webhook without its credentials. It is empty if the timer has no such URL.
func Webhook(timer *raftfsm.Record) string {
	shown, _ := splitWebhook(timer)
	return shown
}

// splitWebhook returns what may be shown of a webhook's URL, and the parts that may not.
func splitWebhook(timer *raftfsm.Record) (shown string, credentials []string) {
	webhook := timer.Extra.GetWebhook()
	if webhook == "" {
		return "", nil
	}
	if isNotice(timer) { // notices often go to a chat service, whose secret is the path
		shown = URL(webhook)
		if shown == webhook {
			return shown, nil
		}
		return shown, []string{strings.TrimPrefix(webhook[len(shown)-len(Marker)-1:], "/")}
	}
	base, query, hasQuery := strings.Cut(webhook, "?")
	if !hasQuery {
		return webhook, nil
	}
	parameters := strings.Split(query, "&")
	for i, parameter := range parameters {
		if start := credentialStart(parameter); start > 0 {
			parameters[i] = parameter[:start] + Marker
			credentials = append(credentials, parameter[start:])
		}
	}
	return base + "?" + strings.Join(parameters, "&"), credentials
}

// credentialStart returns where the credential in a query's name=value begins, or 0 if it has none. Some servers also
// separate parameters by semicolons.
func credentialStart(parameter string) int {
	offset := 0
	for part := range strings.SplitSeq(parameter, ";") {
		if name, _, hasValue := strings.Cut(part, "="); hasValue && webhookCredentialName.MatchString(unescape(name)) {
			return offset + len(name) + len("=")
		}
		offset += len(part) + len(";")
	}
	return 0
}

// noticeID matches the end of the ID of a notice.
var noticeID = regexp.MustCompile(`/(failing|dead|missed|recovered)@\d+$`)

// isNotice also goes by the ID, because the status of a finished timer has no labels.
func isNotice(timer *raftfsm.Record) bool {
	isLabel := func(label *raftfsm.Pair) bool { return label.Key == raftfsm.NoticeLabel }
	return slices.ContainsFunc(timer.Labels, isLabel) || noticeID.MatchString(timer.ID)
}

func unescape(text string) string {
	unescaped, _ := url.QueryUnescape(text) // empty if the text is malformed, which then stands for itself
	return cmp.Or(unescaped, text)
}

// minEchoBytes is the length from which a text is taken for the echo of a credential. A shorter one, such as the value
// of key=1, would be found everywhere.
const minEchoBytes = 6

// word matches the parts of a credential that no quoting or escaping changes.
var word = regexp.MustCompile(`[\w-]{8,}`)

// Echoes removes a timer's credentials from a text that its receiver has sent. Error pages often repeat the request, as
// in "Cannot POST /services/SECRET", and the text is stored, logged and shown to readers.
func Echoes(timer *raftfsm.Record, text string) string {
	_, credentials := splitWebhook(timer)
	for _, header := range timer.Headers {
		if Header(timer, header.Key) {
			credentials = append(credentials, header.Value)
		}
	}
	var forms []string
	for _, credential := range credentials {
		for _, form := range []string{credential, unescape(credential)} {
			forms = append(forms, form, form[strings.LastIndexAny(form, " =/")+1:]) // without "Bearer " or "sid="
			forms = append(forms, word.FindAllString(form, -1)...)
		}
	}
	forms = slices.DeleteFunc(forms, func(form string) bool { return len(form) < minEchoBytes })
	if len(forms) == 0 {
		return text
	}
	slices.SortFunc(forms, func(a, b string) int { return cmp.Compare(len(b), len(a)) }) // the longest match wins
	var pairs []string
	for _, form := range forms {
		pairs = append(pairs, form, Marker)
	}
	return withoutCutEcho(strings.NewReplacer(pairs...).Replace(text), forms)
}

// withoutCutEcho removes the beginning of a credential from the end of a text that was cut off.
func withoutCutEcho(text string, forms []string) string {
	for _, form := range forms {
		for n := min(len(form), len(text)); n >= minEchoBytes; n-- {
			if before, found := strings.CutSuffix(text, form[:n]); found {
				return before + Marker
			}
		}
	}
	return text
}
