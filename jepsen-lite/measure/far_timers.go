package measure

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/carillon-timers/carillon/client"
)

// The values of -shape and -due.
const (
	shapeSmall     = "small"
	shapeRealistic = "realistic"
	dueSpread      = "spread"
	dueFixed       = "fixed"
)

const (
	// farQueue has no worker. A far timer that falls due stays pending, so the count of timers is always known.
	farQueue = "far"
	farRange = 30 * 24 * time.Hour
	// jsonBytes is the size of a realistic payload.
	jsonBytes = 1024
	// bodyCount is how many different payloads there are: far more than a compressor sees at once.
	bodyCount = 4096
)

// farSetup is what must stay the same when a run goes on from a directory.
type farSetup struct {
	Shape  string `json:"shape"`
	Due    string `json:"due"`
	Nodes  int    `json:"nodes"`
	Shards int    `json:"shards"`
	Port   int    `json:"port"`
}

func (s farSetup) String() string {
	return fmt.Sprintf("-shape %s -due %s -nodes %d -shards %d -port %d", s.Shape, s.Due, s.Nodes, s.Shards, s.Port)
}

func (s farSetup) check() error {
	switch {
	case s.Shape != shapeSmall && s.Shape != shapeRealistic:
		return fmt.Errorf("invalid -shape %q: expected %s or %s", s.Shape, shapeSmall, shapeRealistic)
	case s.Due != dueSpread && s.Due != dueFixed:
		return fmt.Errorf("invalid -due %q: expected %s or %s", s.Due, dueSpread, dueFixed)
	case s.Nodes != 1 && s.Nodes != 3:
		return fmt.Errorf("invalid -nodes %d: expected 1 or 3", s.Nodes)
	case s.Port < 1024 || s.Port > 65_000:
		return fmt.Errorf("invalid -port %d: expected 1024 to 65000", s.Port)
	}
	return nil
}

// farTimers computes each far timer from its number, so that the load keeps no list of them.
type farTimers struct {
	spread bool
	began  time.Time      // the start of the range of due times
	bodies []client.Timer // all but the ID and the due time
	// due, if set, gives the due time of each timer. It makes a backlog of them.
	due func() time.Time
}

func newFarTimers(s farSetup, began time.Time) *farTimers {
	t := &farTimers{spread: s.Due == dueSpread, began: began}
	source := rand.NewChaCha8([32]byte{})
	for range bodyCount {
		body := client.Timer{Queue: farQueue, Payload: make([]byte, payloadBytes)}
		_, _ = source.Read(body.Payload) // never fails
		if s.Shape == shapeRealistic {
			body = realisticBody(rand.New(source))
		}
		t.bodies = append(t.bodies, body)
	}
	return t
}

func realisticBody(r *rand.Rand) client.Timer {
	const lastItemBytes = 100 // room for one more item and for the end
	payload := fmt.Appendf(nil, `{"event":"trial.ended","customer":"cus_%016x","items":[`, r.Uint64())
	for len(payload) < jsonBytes-lastItemBytes {
		payload = fmt.Appendf(payload, `{"sku":"%016x","quantity":%d,"cents":%d},`, r.Uint64(), r.IntN(10), r.IntN(100_000))
	}
	payload = append(bytes.TrimSuffix(payload, []byte(",")), `],"note":"`...)
	for len(payload) < jsonBytes-len(`"}`) {
		payload = append(payload, byte('a'+r.IntN(26)))
	}
	return client.Timer{
		Queue:       farQueue,
		Payload:     append(payload, `"}`...),
		ContentType: "application/json",
		Labels: map[string]string{
			"tenant": fmt.Sprintf("tenant-%04d", r.IntN(1000)),
			"kind":   "trial-end",
		},
		Headers: map[string]string{
			"traceparent": fmt.Sprintf("00-%016x%016x-%016x-01", r.Uint64(), r.Uint64(), r.Uint64()),
			"x-source":    "billing-service",
		},
	}
}

// timer is the far timer with a number.
func (t *farTimers) timer(i int64) client.Timer {
	high := scramble(uint64(i))
	low := scramble(high)
	timer := t.bodies[low%bodyCount]
	timer.ID = uuid(high, low)
	switch {
	case t.due != nil:
		timer.Due = t.due()
	case t.spread:
		timer.Due = t.earliestDue(i)
	default:
		timer.After = farRange
	}
	return timer
}

// earliestDue is a timer's due time if those are spread, and else a lower bound of it.
func (t *farTimers) earliestDue(i int64) time.Time {
	if !t.spread {
		return t.began.Add(farRange)
	}
	millis := scramble(^uint64(i)) % uint64(farRange.Milliseconds())
	return t.began.Add(time.Duration(millis) * time.Millisecond)
}

// dueBy is about how many of count timers are due by a time.
func (t *farTimers) dueBy(at time.Time, count int64) float64 {
	if !t.spread {
		return 0
	}
	return float64(count) * at.Sub(t.began).Seconds() / farRange.Seconds()
}

// verify compares what the cluster has with the timer of a number.
func (t *farTimers) verify(i int64, got client.Timer) error {
	want, due := t.timer(i), t.earliestDue(i)
	switch {
	case !bytes.Equal(got.Payload, want.Payload):
		return fmt.Errorf("timer %s has the payload %q: expected %q", want.ID, got.Payload, want.Payload)
	case got.Due.Before(due) || t.spread && got.Due.After(due):
		return fmt.Errorf("timer %s is due at %v: expected %v", want.ID, got.Due, due)
	}
	return nil
}

// scramble is a step of SplitMix64. No two numbers have the same result, so no two timers have the same ID.
func scramble(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// uuid writes 128 bits in the 36 bytes of a UUID.
func uuid(high, low uint64) string {
	var bits [16]byte
	binary.BigEndian.PutUint64(bits[:8], high)
	binary.BigEndian.PutUint64(bits[8:], low)
	text := hex.AppendEncode(make([]byte, 0, 36), bits[:4])
	for _, group := range [][]byte{bits[4:6], bits[6:8], bits[8:10], bits[10:]} {
		text = hex.AppendEncode(append(text, '-'), group)
	}
	return string(text)
}
