package httpapi

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// WriteError answers an HTTP request with an error, in the same form as the gateway.
func WriteError(w http.ResponseWriter, err error) {
	code, resp := errorResponse(w, err)
	body, _ := protojson.Marshal(resp) // a status can always be encoded
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Connection", "close") // the request's body is not read
	w.WriteHeader(code)
	_, _ = w.Write(body) // a client that has gone needs no answer
}

// errorResponse sets the headers that go with an error, and returns its HTTP status and its google.rpc.Status.
func errorResponse(w http.ResponseWriter, err error) (code int, resp proto.Message) {
	s := apierr.StatusOf(err)
	if retry := carillonv1.FailureOf(s).Retry; retry > 0 {
		seconds := int64((retry + time.Second - 1) / time.Second)
		w.Header().Set("Retry-After", strconv.FormatInt(seconds, 10))
	}
	if s.Code() == codes.Unauthenticated {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	return carillonv1.HTTPStatus(s.Code()), s.Proto()
}

// withEmptyList restores the empty list that protobuf's JSON leaves out, in the responses that scripts loop over.
func withEmptyList(r *http.Request, message proto.Message, body []byte) []byte {
	switch m := message.(type) {
	case *carillonv1.ReceiveResponse:
		if len(m.Deliveries) == 0 {
			return []byte(`{"deliveries":[]}`)
		}
	case *carillonv1.ListResponse:
		if len(m.Timers) == 0 && r.Method == http.MethodGet {
			cursor, _ := json.Marshal(m.NextCursor) // a string never fails; Go's own quoting would not be JSON
			return fmt.Appendf(nil, `{"timers":[],"nextCursor":%s}`, cursor)
		}
	}
	return body
}

// addPayloadTexts adds each payload that is UTF-8 as text, because JSON shows bytes in base64. The text goes beside the
// timer and not into it, so that a program can change the payload of a timer that it has read and schedule it again.
func addPayloadTexts(message proto.Message) {
	var statuses []*carillonv1.TimerStatus
	switch m := message.(type) {
	case *carillonv1.ReceiveResponse:
		for _, d := range m.Deliveries {
			d.Text = payloadText(d.Payload)
		}
	case *carillonv1.ListDeadLettersResponse:
		for _, letter := range m.Letters {
			letter.Text = payloadText(letter.Timer.GetPayload())
		}
	case *carillonv1.TimerStatus:
		statuses = append(statuses, m)
	case *carillonv1.GetResponse:
		statuses = append(statuses, m.Timer)
	case *carillonv1.ListRunsResponse:
		statuses = append(statuses, m.Timer)
	case *carillonv1.ExplainResponse:
		statuses = append(statuses, m.Timer)
	case *carillonv1.ListResponse:
		statuses = m.Timers
	}
	for _, status := range statuses {
		status.Text = payloadText(status.Timer.GetPayload())
	}
}

func payloadText(payload []byte) string {
	if !utf8.Valid(payload) {
		return ""
	}
	return string(payload)
}
