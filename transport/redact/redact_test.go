package redact

import (
	"strings"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// marked writes the marker for each *.
func marked(text string) string { return strings.ReplaceAll(text, "*", Marker) }

func TestURL(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]string{
		"ops/alerts":                       "ops/alerts",
		"https://chat.example:443":         "https://chat.example:443",
		"https://[::1]/":                   "https://[::1]/",
		"https://chat.example/a@b/secret":  "https://chat.example/*",
		"https://chat.example?secret":      "https://chat.example/*",
		"https://chat.example#secret":      "https://chat.example/*",
		"https://me:secret@chat.example":   "https://*",
		"https://me:sec/ret@chat.example/": "https://*",
		"https://chat.example secret":      "https://*",
	} {
		if got := URL(value); got != marked(want) {
			t.Errorf("%s: got %s, want %s", value, got, marked(want))
		}
	}
}

func TestWebhook(t *testing.T) {
	t.Parallel()
	label := []*raftfsm.Pair{{Key: raftfsm.NoticeLabel, Value: "dead"}}
	for _, c := range []struct {
		id        string
		labels    []*raftfsm.Pair
		url, want string
	}{
		{id: "a", url: "", want: ""},
		{id: "a", url: "https://h/in/7?order=7&passenger=2&flag", want: "https://h/in/7?order=7&passenger=2&flag"},
		{id: "a", url: "https://h/?api_key=s&order=7&sig=s=&db_pwd=s", want: "https://h/?api_key=*&order=7&sig=*&db_pwd=*"},
		{id: "a", url: "https://h/?%74oken=s;s&a=1;code=s", want: "https://h/?%74oken=*&a=1;code=*"},
		{id: "a", labels: label, url: "https://h/services/s", want: "https://h/*"},
		{id: "{a}/recovered@1700", url: "https://h?s", want: "https://h/*"},
		{id: "{a}/missed@1700", url: "https://h", want: "https://h"},
	} {
		timer := &raftfsm.Record{ID: c.id, Labels: c.labels, Extra: &logv1.Extra{Webhook: c.url}}
		if got := Webhook(timer); got != marked(c.want) {
			t.Errorf("%s with %s: got %s, want %s", c.id, c.url, got, marked(c.want))
		}
	}
}

func TestHeader(t *testing.T) {
	t.Parallel()
	queued, posted := &raftfsm.Record{}, &raftfsm.Record{Extra: &logv1.Extra{Webhook: "https://h"}}
	for name, want := range map[string][2]bool{
		"Authorization": {true, true},
		"X-Api-Key":     {true, true},
		"routing-key":   {false, true},
		"X-Auth":        {false, true},
		"traceparent":   {false, false},
	} {
		if got := [2]bool{Header(queued, name), Header(posted, name)}; got != want {
			t.Errorf("%s, with a queue and with a webhook: got %v, want %v", name, got, want)
		}
	}
}

func TestEchoes(t *testing.T) {
	t.Parallel()
	timer := &raftfsm.Record{
		Extra: &logv1.Extra{Webhook: "https://h/in?order=1234567&key=1&token=abcdefgh%2Fijklmnop"},
		Headers: []*raftfsm.Pair{
			{Key: "Authorization", Value: "Bearer s3cr3t"},
			{Key: "Cookie", Value: "sid=0123456789; theme=dark"},
		},
	}
	notice := &raftfsm.Record{ID: "{a}/dead@1", Extra: &logv1.Extra{Webhook: "https://h/in/T0/B0/xoxoxoxoxo"}}
	for _, c := range []struct {
		timer      *raftfsm.Record
		text, want string
	}{
		{timer, "HTTP 401: order 1234567 needs a Bearer token", "HTTP 401: order 1234567 needs a Bearer token"},
		{timer, "no /in?token=abcdefgh%2Fijklmnop here", "no /in?token=* here"},
		{timer, `{"token":"abcdefgh\/ijklmnop"}`, `{"token":"*\/*"}`},
		{timer, "Bearer s3cr3t: s3cr3t has expired", "*: * has expired"},
		{timer, "unknown session 0123456789.", "unknown session *."},
		{timer, "cut off at 0123456", "cut off at *"},
		{notice, "Cannot POST /in/T0/B0/xoxoxoxoxo", "Cannot POST /*"},
		{notice, "no hook xoxoxoxoxo", "no hook *"},
	} {
		if got := Echoes(c.timer, c.text); got != marked(c.want) {
			t.Errorf("%s: got %s, want %s", c.text, got, marked(c.want))
		}
	}
}
