package conformance

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"
)

// load schedules count timers for the queue q in one batch. They fall due evenly over a time, from a delay on.
func (s *session) load(argsText string) error {
	args := struct {
		Prefix, Payload string
		Count           int
		From, Over      duration
	}{Payload: "ack", From: duration(time.Millisecond)}
	if err := json.Unmarshal([]byte(argsText), &args); err != nil {
		return fmt.Errorf("read the arguments: %w", err)
	}
	var timers, want []any
	for i := range args.Count {
		id := fmt.Sprintf("%s/%03d", args.Prefix, i)
		after := time.Duration(args.From) + time.Duration(args.Over)*time.Duration(i)/time.Duration(args.Count)
		timers = append(timers, map[string]any{
			"id":      id,
			"after":   fmt.Sprint(after.Milliseconds(), "ms"),
			"queue":   "q",
			"lease":   "3s",
			"backoff": "10ms",
			"payload": args.Payload,
		})
		want = append(want, "ok")
		s.loaded = append(s.loaded, id)
	}
	return s.expect("schedule_batch", map[string]any{"timers": timers}, want)
}

// verifyListed checks that a list has exactly the loaded timers, in order.
func (s *session) verifyListed() error {
	var listed []string
	if err := s.succeed("list", nil, &listed); err != nil {
		return err
	}
	if !slices.Equal(listed, s.loaded) {
		return fmt.Errorf("list: got %v, want %v", listed, s.loaded)
	}
	return nil
}

// handlerCall is what a driver records when its handler starts.
type handlerCall struct {
	ID      string `json:"id"`
	Attempt int    `json:"attempt"`
	Key     string `json:"key"`
	Early   bool   `json:"early"`
}

// verifyHandled waits until no timer is left. Each loaded timer must then be acked, and must have reached the handler:
// never early, and always with the same deduplication key.
func (s *session) verifyHandled(ctx context.Context) error {
	if err := poller.Retry(ctx, func() error { return s.expect("list", nil, []any{}) }); err != nil {
		return err
	}
	var calls []handlerCall
	if err := s.succeed("handled", nil, &calls); err != nil {
		return err
	}
	keys := map[string]string{}
	for _, call := range calls {
		if call.Early {
			return fmt.Errorf("%s reached the handler before it was due", call.ID)
		}
		if key, seen := keys[call.ID]; seen && key != call.Key {
			return fmt.Errorf("%s had the deduplication keys %s and %s", call.ID, key, call.Key)
		}
		keys[call.ID] = call.Key
	}
	for _, id := range s.loaded {
		if keys[id] == "" {
			return fmt.Errorf("%s is gone and never reached the handler", id)
		}
		if err := s.expect("get", map[string]any{"id": id}, map[string]any{"state": "fired"}); err != nil {
			return fmt.Errorf("%s: %w", id, err)
		}
	}
	return nil
}

// duration is written as "1h" in JSON.
type duration time.Duration

func (d *duration) UnmarshalText(text []byte) error {
	parsed, err := time.ParseDuration(string(text))
	*d = duration(parsed)
	return err
}
