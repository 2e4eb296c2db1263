package client

import (
	"encoding/json"
	"time"
)

// NoticeLabel is the label that marks a timer as a notice. Its value is the notice's kind.
const NoticeLabel = "carillon.notice"

// NoticeKind is the change that a notice reports. Later versions may add kinds.
type NoticeKind string

// The kinds. Each of the first three comes once, until a success brings the last.
const (
	// NoticeFailing reports the first failed attempt since a success.
	NoticeFailing NoticeKind = "failing"
	// NoticeDead reports that the timer, or one of its runs, has become a dead letter.
	NoticeDead NoticeKind = "dead"
	// NoticeMissed reports that no run has succeeded within Timer.SucceedWithin.
	NoticeMissed NoticeKind = "missed"
	// NoticeRecovered reports a success after any of the others.
	NoticeRecovered NoticeKind = "recovered"
)

// Notice is the payload of what Carillon sends to Timer.Notify.
type Notice struct {
	Kind NoticeKind `json:"kind"`
	// Text is a sentence for people.
	Text string `json:"text"`
	// Namespace, ID and Queue are those of the timer that the notice is about. A webhook's queue is its scheme, host and port.
	Namespace string `json:"namespace"`
	ID        string `json:"id"`
	Queue     string `json:"queue"`
	// At is when the change happened. Due and Attempts are those of the run that caused it.
	At       time.Time `json:"at"`
	Due      time.Time `json:"due,omitzero"`
	Attempts int       `json:"attempts"`
	// FailuresInARow and LastSuccess are as in Health, and Error is its LastFailureError if there are such failures. In
	// NoticeRecovered all three are those from before the success.
	FailuresInARow int64     `json:"failures_in_a_row"`
	LastSuccess    time.Time `json:"last_success,omitzero"`
	Error          string    `json:"error,omitempty"`
	// Reason says why a run was missed.
	Reason string `json:"reason,omitempty"`
	// Replaces is the ID of an earlier notice of this kind that nobody had acked, and that was cancelled for this one.
	Replaces string `json:"replaces,omitempty"`
}

// ParseNotice reads the payload of a notice, from a Delivery or from the body of a webhook request. Anything else is an
// *InvalidError.
func ParseNotice(payload []byte) (Notice, error) {
	var notice Notice
	err := json.Unmarshal(payload, &notice)
	if err != nil || notice.Kind == "" || notice.ID == "" || notice.At.IsZero() {
		return Notice{}, invalid("payload", quote(string(payload)), "expected the JSON of a notice, with kind, id and at")
	}
	return notice, nil
}
