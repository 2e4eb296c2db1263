package model

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/bubble"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// The cluster posts a webhook when it is due, and not when the run asks. So webhooks have a namespace and a model of their
// own, which a receiver checks each post against as it comes.

const (
	receiverAddr = bubble.WebhookHost + ":80"
	receiverURL  = "http://" + receiverAddr
)

// The paths of the receiver.
const (
	fastPath = "/fast"
	// slowPath takes slowPathTime.
	slowPath     = "/slow"
	slowPathTime = 300 * time.Millisecond
	// heldPath responds only when the run lets it.
	heldPath = "/held"
)

// hook is the model of a timer with a webhook. Its payload is its ID.
type hook struct {
	path string
	due  millis
	// failsOnce is true if the receiver fails its first attempt.
	failsOnce bool
	// cancelled says that a cancel has answered CANCELLED, and mayBeGone that one was sent.
	cancelled, mayBeGone bool
	// posts counts its requests, and attempt is that of the last. accepted says that one got a 2xx status.
	posts, attempt int
	accepted       bool
	// key is the webhook-id of its first post.
	key string
}

// receiver is the host of all webhooks of a run.
type receiver struct {
	server  *http.Server // set before sharing
	serving sync.WaitGroup

	mu sync.Mutex
	// What follows is guarded by mu.
	hooks map[string]*hook
	// release is closed to let the requests for heldPath go. held counts those that wait for it.
	release chan struct{}
	held    int
	// wrong has what the cluster should not have done.
	wrong []error
}

func startReceiver(world *bubble.World) (*receiver, error) {
	listener, err := world.Net.Start(bubble.WebhookHost).Listen("tcp", receiverAddr)
	if err != nil {
		return nil, err
	}
	r := &receiver{hooks: map[string]*hook{}}
	r.server = &http.Server{Handler: r}
	r.serving.Go(func() { _ = r.server.Serve(listener) }) // if it ends early, webhooks never come, which is found
	return r, nil
}

func (r *receiver) close() {
	_ = r.server.Close() // the run is over
	r.serving.Wait()
}

// locked calls f with the mutex held.
func (r *receiver) locked(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

// ServeHTTP implements http.Handler.
func (r *receiver) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	payload, err := io.ReadAll(request.Body)
	if err != nil {
		return // the node has gone
	}
	h, fail := r.arrive(request, string(payload))
	switch {
	case h == nil, fail:
		w.WriteHeader(http.StatusInternalServerError)
		return
	case h.path == slowPath:
		err = local.Pause(request.Context(), slowPathTime)
	case h.path == heldPath:
		err = r.hold(request)
	}
	if err == nil {
		r.locked(func() { h.accepted = true })
	}
}

// arrive checks a post against the model. It returns the post's timer, if there is one, and whether the attempt is to fail.
func (r *receiver) arrive(request *http.Request, payload string) (h *hook, fail bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	id := request.Header.Get("Ce-Subject")
	h = r.hooks[id]
	if h == nil {
		r.wrong = append(r.wrong, fmt.Errorf("the webhook %s was posted, but never scheduled", id))
		return nil, false
	}
	h.posts++
	h.attempt, _ = strconv.Atoi(request.Header.Get("Ce-Attempt")) // 0 is no valid attempt
	key := request.Header.Get("Webhook-Id")
	h.key = cmp.Or(h.key, key)
	switch {
	case key != h.key:
		r.wrong = append(r.wrong, fmt.Errorf("the webhook %s came as %s, and before as %s", id, key, h.key))
	case now() < h.due:
		r.wrong = append(r.wrong, fmt.Errorf("the webhook %s was posted at %s, and is due at %s", id, show(now()), show(h.due)))
	case payload != id || request.URL.Path != h.path || h.attempt < 1:
		err := fmt.Errorf("the webhook %s went to %s with payload %q, attempt %d", id, request.URL.Path, payload, h.attempt)
		r.wrong = append(r.wrong, err)
	}
	return h, h.failsOnce && h.attempt == 1
}

// hold keeps a request until the run releases it.
func (r *receiver) hold(request *http.Request) error {
	var release chan struct{}
	r.locked(func() {
		release = r.release
		r.held++
	})
	defer r.locked(func() { r.held-- })
	select {
	case <-release:
		return nil
	case <-request.Context().Done():
		return request.Context().Err()
	}
}

// differences is what the cluster has done wrong so far.
func (r *receiver) differences() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	differences := errors.Join(r.wrong...)
	for id, h := range r.hooks {
		if h.cancelled && h.posts > 0 {
			differences = errors.Join(differences, fmt.Errorf("the webhook %s was posted, but its cancel has answered CANCELLED", id))
		}
	}
	return differences
}

// missing names a webhook that the receiver has not accepted and that was not cancelled; nil if there is none.
func (r *receiver) missing(ids []string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range ids {
		if h := r.hooks[id]; !h.accepted && !h.mayBeGone {
			return fmt.Errorf("the webhook %s to %s, due at %s, is not accepted after %d posts", id, h.path, show(h.due), h.posts)
		}
	}
	return nil
}
