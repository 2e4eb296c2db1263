package webhook

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/transport/redact"
)

const (
	// settleShare of a lease, but no more than settleMax, is left for settling when the post ends.
	settleShare = 4
	settleMax   = time.Second
)

// deliver posts a delivery and settles it.
func (p *Poster) deliver(j *job) {
	if j.atMostOnce {
		defer p.postedOnce(j)
	}
	var endSpan func(failure string)
	j.trace, endSpan = p.config.Tracer.Post(j.Delivery, j.host.name)
	res := p.postRecovering(j)
	if res.outcome == OK {
		endSpan("")
	} else {
		res.text = redact.Echoes(j.Record, res.text)
		endSpan(res.text)
	}
	took := p.config.Monotonic().Sub(j.began)
	p.took[res.outcome].Observe(took.Microseconds())
	res.uncounted = res.uncounted || res.outcome == Returned
	if res.outcome != OK {
		p.logFailed(j, res, took)
	}
	p.finishPost(j, res.outcome)
	p.settle(j, res)
}

// postRecovering is post that turns a panic into a failure, so that one tenant's timer cannot end the node.
func (p *Poster) postRecovering(j *job) (res result) {
	defer func() {
		if r := recover(); r != nil {
			p.count(&p.stats.Panics)
			p.config.Logger.Error("webhook post panicked",
				"timer", j.Record.ID, "namespace", j.Record.Namespace, "panic", r, "stack", string(debug.Stack()))
			res = result{outcome: Broken, text: "defect in Carillon"}
		}
	}()
	return p.post(j)
}

// timeoutOf is how long a post may take: less than Timeout if the lease ends before.
func (p *Poster) timeoutOf(j *job) time.Duration {
	if j.atMostOnce || j.LeaseEnd == 0 {
		return p.config.Timeout
	}
	left := time.Duration(j.LeaseEnd-p.config.Now().UnixMilli()) * time.Millisecond
	return min(p.config.Timeout, left-min(left/settleShare, settleMax))
}

// post sends the delivery to its URL, and on where it is redirected to.
func (p *Poster) post(j *job) result {
	j.timeout = p.timeoutOf(j)
	if j.timeout <= 0 {
		return result{outcome: Returned, text: "its lease was over before it could be posted"}
	}
	t, rule := p.config.Policy.parse(j.Record.Extra.GetWebhook())
	if rule != "" {
		return result{outcome: Forbidden, text: "webhook: " + rule}
	}
	ctx, cancel := context.WithCancelCause(p.posting)
	defer cancel(nil)
	defer time.AfterFunc(j.timeout, func() { cancel(context.DeadlineExceeded) }).Stop()
	var phase atomic.Int32 // the phase, set by the transport's goroutines
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn:              func(string) { phase.Store(phaseConnect) },
		TLSHandshakeStart:    func() { phase.Store(phaseTLS) },
		GotConn:              func(httptrace.GotConnInfo) { phase.Store(phaseSend) },
		WroteRequest:         func(httptrace.WroteRequestInfo) { phase.Store(phaseWait) },
		GotFirstResponseByte: func() { phase.Store(phaseRead) },
	})
	for hop := 0; ; hop++ {
		request := p.newRequest(ctx, j, t, hop == 0)
		response, err := p.transport.RoundTrip(request)
		if err != nil {
			return classifyError(ctx, err, phase.Load())
		}
		res := classifyResponse(response, p.config.Now())
		next, why := p.redirectTarget(response, t, hop)
		if next.url != nil {
			_ = response.Body.Close()
			t = next
			continue
		}
		if why != "" {
			res.text += ": " + why
		}
		res.uncounted = p.applyRetryAfter(j.host, res) // the pause does not wait for the body
		return p.readBody(ctx, j, response, res)
	}
}

// newRequest builds the request for one hop. The timer's own headers go only to the origin that the timer names.
func (p *Poster) newRequest(ctx context.Context, j *job, t target, first bool) *http.Request {
	header := http.Header{}
	if first || t.origin == j.host.name {
		header = timerHeaders(j.Record.Headers)
	}
	setEventHeaders(header, j)
	body := eventBody(header, j.Record.Payload)
	for name, value := range j.trace {
		header.Set(name, value)
	}
	sign(header, j.id, p.config.Now(), body, p.secrets.Load().forHost(j.Record.Namespace, t.url.Hostname()))
	if header.Get("User-Agent") == "" {
		header.Set("User-Agent", p.config.UserAgent)
	}
	request := &http.Request{
		Method:        http.MethodPost,
		URL:           t.url,
		Host:          t.url.Host,
		Header:        header,
		Proto:         "HTTP/1.1",
		ProtoMajor:    1,
		ProtoMinor:    1,
		ContentLength: int64(len(body)),
		Body:          http.NoBody,
	}
	if len(body) > 0 {
		// For what never left, and for HTTP/2 streams that the receiver says it has not looked at.
		request.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(body)), nil }
		request.Body = io.NopCloser(bytes.NewReader(body))
	}
	return request.WithContext(ctx)
}

// redirectTarget returns where a response redirects the post to, or why the redirect is not followed.
func (p *Poster) redirectTarget(response *http.Response, from target, hop int) (to target, why string) {
	code := response.StatusCode
	if code < 300 || code >= 400 {
		return target{}, ""
	}
	location := response.Header.Get("Location")
	switch {
	case p.config.Redirects == 0:
		return target{}, "redirects are not followed (--webhook-redirects)"
	case code != http.StatusTemporaryRedirect && code != http.StatusPermanentRedirect:
		return target{}, "only 307 and 308 keep a post what it is"
	case hop >= p.config.Redirects:
		return target{}, fmt.Sprintf("more than %d redirects (--webhook-redirects)", p.config.Redirects)
	case location == "":
		return target{}, "there is no Location"
	}
	reference, err := url.Parse(location)
	if err != nil {
		return target{}, "its Location is not a URL"
	}
	absolute := from.url.ResolveReference(reference)
	absolute.Fragment = ""
	to, rule := p.config.Policy.parse(absolute.String())
	switch {
	case rule != "":
		return target{}, "its Location is refused: " + rule
	case from.url.Scheme == "https" && to.url.Scheme != "https":
		return target{}, "it leads from https to http"
	}
	return to, ""
}

// cleanText makes text fit to be kept and shown: valid UTF-8 without control characters, not too long.
func cleanText(text string) string {
	text = strings.Map(func(r rune) rune {
		switch {
		case r == '\n' || r == '\t':
			return ' '
		case r < ' ' || r == 0x7f || r >= 0x80 && r < 0xa0:
			return -1
		}
		return r
	}, strings.ToValidUTF8(text, "?"))
	if len(text) > raftfsm.MaxErrorBytes {
		text = strings.ToValidUTF8(text[:raftfsm.MaxErrorBytes], "")
	}
	return text
}

// job is a delivery and what its post needs to know.
type job struct {
	executor.Delivery
	host *host
	// route, began and tickets are set when the post gets its slot, and timeout when it is sent.
	route   *route
	began   time.Time
	tickets tickets
	timeout time.Duration
	// id names the firing; it stays through all attempts.
	id string
	// due is when the firing was due, Unix milliseconds.
	due int64
	// atMostOnce is true if the timer is at-most-once: it is settled already.
	atMostOnce bool
	// toFailing is true if its host was failing when it got its slot.
	toFailing bool
	trace     map[string]string // the headers that carry it on; touched by who posts
}
