package httpapi

import (
	"encoding/json"
	"net/http"
	"testing"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// A program reads a timer, gives it another payload and schedules it again: refused, since the timer had the old
// payload as a text, too.
func TestGatewayTextIsBesideTheTimer(t *testing.T) {
	t.Parallel()
	status := &carillonv1.TimerStatus{Timer: &carillonv1.Timer{Payload: []byte("order-42")}}
	letter := &carillonv1.DeadLetter{Timer: &carillonv1.Timer{Payload: []byte("order-43")}}
	addPayloadTexts(&carillonv1.ListResponse{Timers: []*carillonv1.TimerStatus{status, {Timer: &carillonv1.Timer{Payload: []byte{0xff}}}}})
	addPayloadTexts(&carillonv1.ListDeadLettersResponse{Letters: []*carillonv1.DeadLetter{letter}})
	if status.Timer.Text != "" || letter.Timer.Text != "" || status.Text != "order-42" || letter.Text != "order-43" {
		t.Errorf("%v, %v", status, letter)
	}
}

// The separator in a cursor was written as \x01, which is not JSON.
func TestEmptyPageWithACursorIsJSON(t *testing.T) {
	t.Parallel()
	const cursor = "order-7\x01a1b2c3d4"
	body := withEmptyList(&http.Request{Method: http.MethodGet}, &carillonv1.ListResponse{NextCursor: cursor}, nil)
	var page struct{ NextCursor string }
	if err := json.Unmarshal(body, &page); err != nil || page.NextCursor != cursor {
		t.Errorf("got %s, %v", body, err)
	}
}
