package workload

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/carillon-timers/carillon/client"
)

// webhookWorker is the name of the receiver in the history.
const webhookWorker = "the webhook"

// ServeHTTP receives the webhooks of the workload, and answers them as a worker does.
func (w *Workload) ServeHTTP(response http.ResponseWriter, request *http.Request) {
	payload, err := io.ReadAll(request.Body)
	if err != nil {
		return // the node has died, and the post has not arrived
	}
	d, err := readWebhook(request.Header)
	if err != nil {
		panic(fmt.Errorf("invalid webhook: %w", err)) // the judge then misses the timer
	}
	d.Payload = payload
	if err := w.take(webhookWorker, d); err != nil {
		http.Error(response, err.Error(), http.StatusInternalServerError)
	}
}

// readWebhook reads the headers of a post. They do not tell when it was dispatched, so the due time stands in for that.
func readWebhook(header http.Header) (client.Delivery, error) {
	due, errDue := time.Parse(time.RFC3339Nano, header.Get("ce-time"))
	epoch, errEpoch := strconv.ParseInt(header.Get("ce-epoch"), 10, 64)
	revision, errRevision := strconv.ParseInt(header.Get("ce-revision"), 10, 64)
	attempt, errAttempt := strconv.Atoi(header.Get("ce-attempt"))
	return client.Delivery{
		ID:        header.Get("ce-subject"),
		Due:       due,
		HandedOut: due,
		Received:  time.Now(),
		Epoch:     epoch,
		Revision:  revision,
		Attempt:   attempt,
	}, errors.Join(errDue, errEpoch, errRevision, errAttempt)
}
