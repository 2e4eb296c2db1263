package webhook

import (
	"bytes"
	"context"
	"errors"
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
	"github.com/carillon-timers/carillon/shard"
)

const (
	// textBytes of an answer are kept as the error text, drainBytes more are read so that the connection can be used again.
	textBytes  = 1 << 10
	drainBytes = 64 << 10
	// settleShare of a lease, but no more than settleMax, is left for settling when the post ends.
	settleShare = 4
	settleMax   = time.Second
)

// serve posts a delivery and settles it.
func (p *Poster) serve(j *job) {
	began := p.config.Monotonic()
	var posted func(failure string)
	j.trace, posted = p.config.Tracer.Post(j.Delivery, j.host.name)
	v, answer := p.postGuarded(j)
	if v.outcome == OK {
		posted("")
	} else {
		posted(v.text)
	}
	took := p.config.Monotonic().Sub(began)
	p.took[v.outcome].Observe(took.Microseconds())
	v.free = p.hold(j.host, v) || v.outcome == Returned
	if answer != nil && v.outcome != OK {
		body, _ := io.ReadAll(io.LimitReader(answer.body, textBytes)) // what came before an error is worth keeping, too
		if text := strings.TrimSpace(string(body)); text != "" {
			v.text += ": " + text
		}
	}
	if v.outcome != OK {
		p.logFailed(j, v, took)
	}
	if answer != nil { // the ack does not wait for the rest of the body, the host does
		p.threads.Go(func() {
			drain(answer)
			p.answered(j, v.outcome)
		})
	} else {
		p.answered(j, v.outcome)
	}
	p.settle(j, v)
}

// postGuarded turns a panic into a failed post: no timer of one user may end the process of all.
func (p *Poster) postGuarded(j *job) (v verdict, answer *answer) {
	defer func() {
		if r := recover(); r != nil {
			p.count(&p.stats.Panics)
			p.config.Logger.Error("a webhook panicked", "timer", j.Record.ID, "namespace", j.Record.Namespace, "panic", r, "stack", string(debug.Stack()))
			v, answer = verdict{outcome: Broken, text: "defect in Carillon"}, nil
		}
	}()
	return p.post(j)
}

// answer is the answer to a post whose body is still to be read.
type answer struct {
	body   io.ReadCloser
	cancel func() // ends the request
}

// limit is how long a post may take: less than Timeout if the lease ends before.
func (p *Poster) limit(j *job) time.Duration {
	if j.once || j.LeaseEnd == 0 {
		return p.config.Timeout
	}
	left := time.Duration(j.LeaseEnd-p.config.Now().UnixMilli()) * time.Millisecond
	return min(p.config.Timeout, left-min(left/settleShare, settleMax))
}

// post sends the delivery to its URL, and on where it is redirected to. The answer's body is still open if there is one.
func (p *Poster) post(j *job) (verdict, *answer) {
	limit := p.limit(j)
	if limit <= 0 {
		return verdict{outcome: Returned, text: "its lease was over before it could be posted"}, nil
	}
	t, rule := p.config.Policy.parse(j.Record.Extra.GetWebhook())
	if rule != "" {
		return verdict{outcome: Forbidden, text: "webhook: " + rule}, nil
	}
	ctx, cancelCause := context.WithCancelCause(p.posting)
	deadline := time.AfterFunc(limit, func() { cancelCause(context.DeadlineExceeded) })
	cancel := func() { deadline.Stop(); cancelCause(nil) }
	var at atomic.Int32 // the phase, set by the transport's goroutines
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn:              func(string) { at.Store(phaseConnect) },
		TLSHandshakeStart:    func() { at.Store(phaseTLS) },
		GotConn:              func(httptrace.GotConnInfo) { at.Store(phaseSend) },
		WroteRequest:         func(httptrace.WroteRequestInfo) { at.Store(phaseWait) },
		GotFirstResponseByte: func() { at.Store(phaseRead) },
	})
	for hop := 0; ; hop++ {
		request := p.request(ctx, j, t, hop == 0)
		response, err := p.transport.RoundTrip(request)
		if err != nil {
			v := blame(ctx, err, at.Load())
			cancel()
			return v, nil
		}
		v := judge(response, p.config.Now())
		if next, why := p.redirect(response, t, hop); next.url != nil {
			_ = response.Body.Close()
			t = next
			continue
		} else if why != "" {
			v.text += ": " + why
		}
		deadline.Reset(bodyTimeout)
		return v, &answer{response.Body, cancel}
	}
}

// request makes the request of one hop. Where the timer's user did not send it to, it goes without his headers.
func (p *Poster) request(ctx context.Context, j *job, t target, first bool) *http.Request {
	header := http.Header{}
	if first || t.origin == j.host.name {
		header = ownHeaders(j.Record.Headers)
	}
	describe(header, j)
	for name, value := range j.trace {
		header.Set(name, value)
	}
	sign(header, j.id, p.config.Now(), j.Record.Payload, p.secrets.Load().of(j.Record.Namespace, t.url.Hostname()))
	if header.Get("User-Agent") == "" {
		header.Set("User-Agent", p.config.UserAgent)
	}
	request := &http.Request{
		Method: http.MethodPost, URL: t.url, Host: t.url.Host, Header: header,
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, ContentLength: int64(len(j.Record.Payload)), Body: http.NoBody,
	}
	if payload := j.Record.Payload; len(payload) > 0 {
		// For what never left, and for HTTP/2 streams that the receiver says it has not looked at.
		request.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(payload)), nil }
		request.Body = io.NopCloser(bytes.NewReader(payload))
	}
	return request.WithContext(ctx)
}

// redirect is where an answer sends the post on to; why says why it does not go there.
func (p *Poster) redirect(response *http.Response, from target, hop int) (to target, why string) {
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

// drain reads the rest of a body, within limits, and closes it.
func drain(a *answer) {
	_, _ = io.CopyN(io.Discard, a.body, drainBytes) // a body that is longer, or breaks, costs the connection
	_ = a.body.Close()
	a.cancel()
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

const (
	// settleTimeout bounds one call.
	settleTimeout = 5 * time.Second
	// settleWaitMin to settleWaitMax is waited before what could not be settled is tried again, twice as long each time.
	settleWaitMin = 50 * time.Millisecond
	settleWaitMax = time.Second
)

// settle brings what a post came to back to the shard, which joins what comes at one time. It tries until the lease is over: then the shard
// tries the delivery again, whatever became of it. A second try changes nothing if the first one counted: the token is old then.
func (p *Poster) settle(j *job, v verdict) {
	defer p.ended()
	if j.once { // it is settled already
		if v.outcome != OK {
			p.count(&p.stats.Lost)
		}
		return
	}
	if v.outcome == Unanswered {
		p.count(&p.stats.Unsettled)
		return
	}
	for wait := settleWaitMin; ; wait = min(2*wait, settleWaitMax) {
		ctx, cancel := context.WithTimeout(p.settling, settleTimeout)
		err := p.config.Settle(ctx, command(j, v))
		cancel()
		_, invalid := errors.AsType[*shard.InvalidError](err)
		switch {
		case err == nil:
			p.count(&p.stats.Settled)
			return
		case errors.Is(err, shard.ErrStaleToken), errors.Is(err, shard.ErrNotFound):
			p.count(&p.stats.Stale)
			return
		case invalid, p.settling.Err() != nil, p.config.Now().UnixMilli() > j.LeaseEnd:
			p.count(&p.stats.Unsettled)
			p.logUnsettled(err)
			return
		}
		pause, cancel := context.WithTimeout(p.settling, wait)
		<-pause.Done()
		cancel()
	}
}

// command is what a verdict means in the log.
func command(j *job, v verdict) *raftfsm.Command {
	if v.outcome == OK {
		return j.Token.Complete()
	}
	cmd := j.Token.Retry(cleanText(v.text))
	retry := cmd.GetRetry()
	retry.Dead, retry.Returned = v.outcome == Gone, v.free
	if v.delay > 0 && !v.free {
		retry.HasDelay, retry.DelayMs = true, v.delay.Milliseconds()
	}
	return cmd
}
