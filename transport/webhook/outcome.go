package webhook

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
)

// Outcome is what a post came to: its name is a label of the metrics.
type Outcome int

// Outcomes of a post.
const (
	OK          Outcome = iota // 2xx with a complete body: the delivery is acked
	Gone                       // 410: a dead letter at once
	Throttled                  // 429 or 503; with Retry-After it holds the host, and counts as no attempt
	Rejected                   // another 4xx
	Failed                     // another 5xx, or no code of HTTP
	Redirected                 // a redirect that is not followed
	Incomplete                 // 2xx whose body did not end: unknown, and a dead letter at once (body.go)
	Forbidden                  // the address is not allowed
	Unresolved                 // the name has no address
	Unconnected                // no connection
	Insecure                   // the TLS handshake failed
	TimedOut                   // no answer in time
	Broken                     // the connection broke, or what came was not HTTP
	Returned                   // not sent, because the node stops: it counts as no attempt
	// Unanswered: it was broken off because the node stops, perhaps too late. It stays out until its lease ends, and
	// costs no attempt.
	Unanswered

	outcomes
)

var outcomeNames = [outcomes]string{
	"ok",
	"gone",
	"throttled",
	"rejected",
	"failed",
	"redirected",
	"incomplete",
	"forbidden",
	"unresolved",
	"unconnected",
	"insecure",
	"timed_out",
	"broken",
	"returned",
	"unanswered",
}

// String is the name of the outcome in logs and metrics.
func (o Outcome) String() string { return outcomeNames[o] }

// answered reports whether the host has responded.
func (o Outcome) answered() bool { return o <= Incomplete }

// unreachable reports whether the host has not responded for a reason that concerns all of its posts.
func (o Outcome) unreachable() bool { return o >= Unresolved && o <= Broken }

// result is the outcome of a post, and what follows from it.
type result struct {
	outcome   Outcome
	text      string        // the error, or the note, that is kept with the timer
	delay     time.Duration // how long the receiver wants to be left alone; 0 leaves it to the timer's back-off
	uncounted bool          // it counts as no attempt
}

// maxRetryAfter bounds what a receiver can ask for: a longer wait is cut to it.
const maxRetryAfter = raftfsm.MaxBackoffMillis * time.Millisecond

// classifyResponse derives a result from the status and the headers of a response.
func classifyResponse(response *http.Response, now time.Time) result {
	code := response.StatusCode
	res := result{outcome: Failed, text: strings.TrimSpace(fmt.Sprintf("HTTP %d %s", code, http.StatusText(code)))}
	switch {
	case code >= 200 && code < 300:
		res.outcome = OK
	case code >= 300 && code < 400:
		res.outcome = Redirected
	case code == http.StatusGone:
		res.outcome = Gone
	case code == http.StatusTooManyRequests || code == http.StatusServiceUnavailable:
		res.outcome = Throttled
	case code >= 400 && code < 500:
		res.outcome = Rejected
	}
	if res.outcome == Throttled || res.outcome == Rejected || res.outcome == Failed {
		res.delay = retryAfter(response.Header.Get("Retry-After"), now)
	}
	return res
}

// retryAfter parses Retry-After, in seconds or as a date. It returns 0, which means the timer's own back-off, for a
// malformed value and for the past.
func retryAfter(value string, now time.Time) time.Duration {
	value = strings.TrimSpace(value)
	if value == "" {
		return 0
	}
	if !strings.ContainsFunc(value, func(r rune) bool { return r < '0' || r > '9' }) {
		seconds, err := strconv.ParseInt(value, 10, 64)
		if err != nil || seconds > int64(maxRetryAfter/time.Second) {
			return maxRetryAfter
		}
		return time.Duration(seconds) * time.Second
	}
	at, err := http.ParseTime(value)
	if err != nil {
		return 0
	}
	return min(max(0, at.Sub(now)), maxRetryAfter)
}

// How far a post has come.
const (
	phaseConnect = iota
	phaseTLS
	phaseSend
	phaseWait
	phaseRead
)

var phaseNames = [...]string{
	"while connecting",
	"in the TLS handshake",
	"while sending",
	"while waiting for the answer",
	"while reading the answer",
}

// classifyError derives a result from the error of a post that got no response.
func classifyError(ctx context.Context, err error, phase int32) result {
	_, forbidden := errors.AsType[*AddressError](err)
	dial, dialling := errors.AsType[*dialError](err)
	network, ok := errors.AsType[net.Error](err)
	_, alert := errors.AsType[tls.AlertError](err) // it may come after the handshake
	late := ctx.Err() != nil || ok && network.Timeout()
	res := result{outcome: Broken, text: err.Error()}
	switch stops := errors.Is(context.Cause(ctx), errStopping); {
	case stops && phase < phaseSend:
		return result{outcome: Returned, text: errStopping.Error()}
	case stops:
		return result{outcome: Unanswered, text: errStopping.Error()}
	case forbidden:
		res.outcome = Forbidden
	case dialling:
		res.outcome = dial.outcome
	case late:
		res.outcome = TimedOut
		res.text = fmt.Sprintf("no answer in time (%s)", phaseNames[phase])
	case phase == phaseTLS, alert:
		res.outcome = Insecure
	}
	return res
}
