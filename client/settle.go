package client

import (
	"context"
	"errors"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/durationpb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// settlement is the worker's response to a delivery: an ack, a nack or a release.
type settlement struct {
	id         string // the timer's ID, for the log
	token      []byte
	nack       *carillonv1.Nack
	note       string    // of an ack
	released   bool      // the delivery goes back, and no attempt is counted
	atMostOnce bool      // the timer is already completed, so this counts only for its health
	expires    time.Time // afterwards the timer is delivered again, and the settlement is useless
	from       *stream   // the stream that the delivery came on
	tries      int       // how often it was resent
}

// settle acks a delivery if err is nil, and otherwise nacks or releases it. The caller holds mu.
func (w *worker) settle(j *job, err error) {
	x := &j.settlement
	*x = settlement{
		id:         j.delivery.ID,
		token:      j.delivery.Token,
		atMostOnce: j.delivery.AtMostOnce,
		expires:    j.expires,
		from:       j.stream,
	}
	if j.delivery.lease != nil {
		x.expires = j.delivery.lease.ends()
	}
	var after *retryAfterError
	var refused *refusedError
	if err != nil {
		x.nack = &carillonv1.Nack{Token: x.token, Error: errorText(err)}
	}
	switch {
	case err == nil:
		x.note = j.delivery.noteText()
	case errors.Is(err, ErrGiveBack):
		x.released = true
	case errors.As(err, &refused):
		x.nack.Dead = true
	case errors.As(err, &after):
		x.nack.Delay = durationpb.New(after.delay)
	case w.handling.Err() != nil && errors.Is(err, context.Canceled): // the worker cancelled it, so it has not failed
		x.released = true
	}
	j.stream.outstanding--
	j.stream.held--
	if j.stream.closed {
		w.resend(x, j.stream)
	} else {
		j.stream.post(x)
	}
}

// resend sends a settlement on another stream than the one that did not confirm it, or on the same one if there is no
// other. Any node can settle any delivery. This repeats until a node confirms it. The caller holds mu.
func (w *worker) resend(x *settlement, before *stream) {
	var to *stream
	for s := range w.open { // in random order
		if to == nil || to == before {
			to = s
		}
	}
	x.tries++
	switch {
	case x.atMostOnce || x.released && x.from.lost || !w.c.cfg.Now().Before(x.expires):
		// The settlement is useless now.
	case to != nil:
		to.post(x)
		w.resendLater(x, to, resendAfter)
	case w.c.base.Err() == nil && (!x.released || w.caller.Err() == nil):
		// It waits for the next stream. A release is not worth delaying a stop for.
		w.unsent = append(w.unsent, x)
	}
}

// resendLater resends a settlement after a pause, unless it has been confirmed or resent by then.
func (w *worker) resendLater(x *settlement, s *stream, wait time.Duration) {
	tries := x.tries
	time.AfterFunc(wait, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if x.tries == tries && s.unconfirmed[string(x.token)] == x {
			delete(s.unconfirmed, string(x.token))
			w.resend(x, s)
			s.signal()
			w.notify()
		}
	})
}

// logRefusal reports an ack that came too late: the handler has succeeded, but the timer may be delivered again.
func (w *worker) logRefusal(x *settlement) {
	if x.nack == nil && !x.atMostOnce {
		w.c.cfg.Logger.Warn("carillon: ack refused; the lease had ended, the timer had changed, or it was already acked",
			"queue", w.names, "timer", x.id)
	}
}

// errorText returns an error's text as the API accepts it: valid UTF-8 of at most 1 KiB.
func errorText(err error) string { return cutText(err.Error(), maxErrorBytes) }

// cutText makes a text valid UTF-8 of at most so many bytes.
func cutText(text string, maxBytes int) string {
	text = strings.ToValidUTF8(text, "\uFFFD")
	if len(text) <= maxBytes {
		return text
	}
	cut := maxBytes
	for !utf8.RuneStart(text[cut]) {
		cut--
	}
	return text[:cut]
}

// addAck adds an ack to a message. Notes are left out while all are empty, because older nodes refuse them.
func addAck(m *carillonv1.WorkRequest, x *settlement) {
	if x.note != "" && m.AckNotes == nil {
		m.AckNotes = make([]string, len(m.Acks), cap(m.Acks))
	}
	if m.AckNotes != nil {
		m.AckNotes = append(m.AckNotes, x.note)
	}
	m.Acks = append(m.Acks, x.token)
}
