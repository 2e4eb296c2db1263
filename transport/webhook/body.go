package webhook

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"time"
)

// Many receivers send their status first and print progress while they work, and stop working when the connection
// closes. So a post lasts until the end of the response's body, and only then is it settled.
//
// If the body of a 2xx response does not end, nobody knows whether the work was done. An ack would call that a success.
// A retry would repeat work that the receiver has accepted, and without end if the body always outlasts the time-out. So
// the timer becomes a dead letter, which an operator can redrive.

const (
	// errorTextBytes of a failed response are kept as the error text. Nothing else of a body is kept.
	errorTextBytes = 1 << 10
	// bodyPart is how much of a body is read at full speed. Each further part waits for its turn among all posts of the
	// node, one every bodyPartInterval. That is 100 MiB a second, so endless bodies take neither all CPU nor all bandwidth.
	bodyPart         = 1 << 20
	bodyPartInterval = 10 * time.Millisecond
	// streamBufferBytes is how much of a body HTTP/2 buffers while it waits: 64 MiB for MaxTotal posts.
	streamBufferBytes = 64 << 10
)

// readBody reads the body of a response, and returns the result of the post. res is what the status says.
func (p *Poster) readBody(ctx context.Context, j *job, response *http.Response, res result) result {
	defer response.Body.Close()
	if response.StatusCode == http.StatusSwitchingProtocols {
		return res // its body is the bare connection, which no time-out would end
	}
	if res.outcome != OK {
		// The post has failed however its body ends, and what came before an error is worth keeping too.
		head, _ := io.ReadAll(io.LimitReader(response.Body, errorTextBytes))
		if text := strings.TrimSpace(string(head)); text != "" {
			res.text += ": " + text
		}
		_, _ = io.CopyN(io.Discard, response.Body, bodyPart)
		return res
	}
	err := p.discard(ctx, response.Body)
	switch {
	case err == nil, ctx.Err() == nil && endedByClose(response, err):
		return res
	case errors.Is(context.Cause(ctx), errStopping): // the receiver is not at fault, and another node can let it finish
		return result{outcome: Unanswered, text: errStopping.Error()}
	case ctx.Err() == nil:
		return incomplete(res, "was cut off: "+err.Error())
	case j.timeout < p.config.Timeout:
		return incomplete(res, fmt.Sprintf("did not end within %v (the timer's lease)", j.timeout.Round(time.Millisecond)))
	}
	return incomplete(res, fmt.Sprintf("did not end within %v (--webhook-timeout)", j.timeout))
}

// incomplete is the result of a 2xx response whose body did not end.
func incomplete(res result, why string) result {
	return result{outcome: Incomplete, text: fmt.Sprintf("outcome unknown: %s, but the body %s", res.text, why)}
}

// endedByClose reports whether an error is the regular end of a body. A body with neither a length nor chunks ends with
// its connection, and a receiver that has not read all of the request closes that with a reset.
func endedByClose(response *http.Response, err error) bool {
	unframed := response.ProtoMajor == 1 && response.ContentLength < 0 && len(response.TransferEncoding) == 0
	return unframed && (errors.Is(err, syscall.ECONNRESET) || errors.Is(err, net.ErrClosed))
}

// discard reads a body to its end.
func (p *Poster) discard(ctx context.Context, body io.Reader) error {
	for {
		if _, err := io.CopyN(io.Discard, body, bodyPart); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := p.bodyParts.Wait(ctx); err != nil {
			return err
		}
	}
}
