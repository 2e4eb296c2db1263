package workload

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/judge"
)

// stockPayload is the size of a payload at most. Large ones make the log rotate its segments.
const stockPayload = 6 << 10

// Stock is timers that are due in a year, so they lie in snapshots and in the stores of far timers. One caller adds them
// one after the other, and reads and cancels some. The cluster must have exactly those that were not cancelled.
type Stock struct {
	// Client has a namespace of its own.
	Client *client.Client
	Random *rand.Rand
	// Rest is the time between two turns.
	Rest time.Duration

	mu    sync.Mutex
	items []item // guarded by mu; by number
}

// item is what the caller knows of a timer. A call that has not been made counts as failed, and one under way as unknown.
type item struct{ scheduled, cancelled judge.Outcome }

func (i item) mustExist() bool { return i.scheduled == judge.OK && i.cancelled == judge.Failed }

func (i item) mayExist() bool { return i.scheduled != judge.Failed && i.cancelled != judge.OK }

func stockID(number int) string { return fmt.Sprintf("kept/%05d", number) }

func stockPayloadOf(number int) []byte {
	id := stockID(number)
	return bytes.Repeat([]byte(id), 1+number*37%(stockPayload/len(id)))
}

// Run takes turns until ctx ends, and returns the violations that its reads have shown.
func (s *Stock) Run(ctx context.Context) (violations []judge.Violation) {
	for number := 0; pause(ctx, s.Rest) == nil; number++ {
		calling, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second)
		s.add(calling, number)
		earlier := s.Random.IntN(number + 1)
		var err error
		switch s.Random.IntN(4) {
		case 0:
			err = s.cancel(calling, earlier)
		case 1:
			err = s.read(calling, earlier)
		}
		cancel()
		if err != nil {
			violations = append(violations, judge.Violation{Promise: "P1 durable", ID: stockID(earlier), Text: err.Error()})
		}
	}
	return violations
}

func (s *Stock) set(number int, to item) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if number == len(s.items) {
		s.items = append(s.items, item{})
	}
	s.items[number] = to
}

func (s *Stock) item(number int) item {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.items[number]
}

// Accepted is how many timers have had their answer.
func (s *Stock) Accepted() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(0, len(s.items)-1)
}

func (s *Stock) add(ctx context.Context, number int) {
	s.set(number, item{scheduled: judge.Unknown, cancelled: judge.Failed})
	timer := client.Timer{ID: stockID(number), After: 365 * 24 * time.Hour, Queue: "nobody", Payload: stockPayloadOf(number)}
	_, err := s.Client.Schedule(ctx, timer)
	outcome, _ := OutcomeOf(err)
	s.set(number, item{scheduled: outcome, cancelled: judge.Failed})
}

func (s *Stock) cancel(ctx context.Context, number int) error {
	if !s.item(number).mustExist() {
		return nil
	}
	s.set(number, item{scheduled: judge.OK, cancelled: judge.Unknown})
	result, err := s.Client.CancelDetail(ctx, client.Cancellation{ID: stockID(number)})
	outcome, _ := OutcomeOf(err)
	s.set(number, item{scheduled: judge.OK, cancelled: outcome})
	if errors.Is(err, client.ErrNotFound) || err == nil && result.Outcome == client.CancelFired {
		return fmt.Errorf("is pending, but a cancel at %s has answered %v, %v", judge.Clock(time.Now().UnixMilli()), result.Outcome, err)
	}
	return nil
}

// read may fail, but must never give a wrong answer.
func (s *Stock) read(ctx context.Context, number int) error {
	status, err := s.Client.Get(ctx, stockID(number))
	if err != nil && !errors.Is(err, client.ErrNotFound) {
		return nil
	}
	known, pending := s.item(number), err == nil && status.State == client.Pending
	if pending && !known.mayExist() || !pending && known.mustExist() {
		return fmt.Errorf("is %+v, but a get at %s has answered %v, %v", known, judge.Clock(time.Now().UnixMilli()), status.State, err)
	}
	return nil
}

// list reads which timers a cluster has, and checks their payloads.
func (s *Stock) list(ctx context.Context, c *client.Client) (map[int]bool, error) {
	listed := map[int]bool{}
	var pages sync.Mutex // several come at once
	err := c.Export(ctx, "", func(timers []client.TimerStatus) error {
		pages.Lock()
		defer pages.Unlock()
		for _, t := range timers {
			var number int
			if _, err := fmt.Sscanf(t.ID, "kept/%d", &number); err != nil {
				return fmt.Errorf("%s is listed, but was never scheduled", t.ID)
			}
			if !bytes.Equal(t.Payload, stockPayloadOf(number)) {
				return fmt.Errorf("%s has another payload: %.40q", t.ID, t.Payload)
			}
			listed[number] = true
		}
		return nil
	})
	return listed, err
}

// Check compares the cluster with what the caller knows. Run must have returned.
func (s *Stock) Check(ctx context.Context) error {
	listed, err := s.list(ctx, s.Client)
	if err != nil {
		return err
	}
	for number, known := range s.items {
		if listed[number] && !known.mayExist() || !listed[number] && known.mustExist() {
			return fmt.Errorf("%s is %+v, but listed is %v", stockID(number), known, listed[number])
		}
	}
	return nil
}

// CheckBackup checks a cluster into which a backup was restored. The backup must have the timers that were accepted
// before it began, and it must be of one instant: it has no timer without all earlier ones.
func (s *Stock) CheckBackup(ctx context.Context, restored *client.Client, accepted int) error {
	listed, err := s.list(ctx, restored)
	if err != nil {
		return err
	}
	for number := range listed {
		accepted = max(accepted, number)
	}
	for number := range accepted {
		if !listed[number] && s.item(number).mustExist() {
			return fmt.Errorf("the backup lacks %s, though it is from after %s", stockID(number), stockID(accepted-1))
		}
	}
	return nil
}
