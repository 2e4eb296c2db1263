package shard

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/pace"
)

// awaitReadable waits until the table may be read. What the shard owns is asked afterwards: it only shrinks.
func (s *Shard) awaitReadable(ctx context.Context) error {
	if err := s.Read(ctx); err != nil {
		return err
	}
	if o := s.fsm.Ownership(); o.Adopting {
		return &MovedError{int(o.Shards)}
	}
	return nil
}

// checkShardCount refuses a reader of all shards that knows of too few.
func (s *Shard) checkShardCount(shards int) error {
	if o := s.fsm.Ownership(); int(o.Shards) > shards {
		return &MovedError{int(o.Shards)}
	}
	return nil
}

// Get is a linearizable read of one timer, ErrNotFound if it is not known. It ends with ctx. Only the leader answers
// (*NotLeaderError).
func (s *Shard) Get(ctx context.Context, namespace, id string) (raftfsm.Status, error) {
	if err := s.awaitReadable(ctx); err != nil {
		return raftfsm.Status{}, err
	}
	status, found := s.fsm.Get(namespace, id)
	if err := s.checkRead(); err != nil {
		return raftfsm.Status{}, err
	}
	if o := s.fsm.Ownership(); !(raftfsm.Part{Shard: s.c.ID, Modulus: o.Modulus}).Has(namespace, id) {
		return raftfsm.Status{}, &MovedError{int(o.Shards)}
	}
	if !found {
		return raftfsm.Status{}, ErrNotFound
	}
	return status, nil
}

// A read that goes over far timers may take seconds. It leaves about half of its time to the timers that are due: it rests
// for readRest after each stepsBetweenRests steps.
const (
	stepsBetweenRests = 32
	readRest          = 5 * time.Millisecond
)

// newReadPacer paces one read, and ends it with its context.
func newReadPacer(ctx context.Context) *pace.Pacer {
	return pace.New(ctx, pace.Config{Rule: pace.Every(stepsBetweenRests, readRest), Yield: true})
}

// List is a linearizable read: a page of timers that are not finished, their number, or a page of dead letters. It ends
// with ctx. Only the leader answers (*NotLeaderError).
func (s *Shard) List(ctx context.Context, q raftfsm.ListQuery) (raftfsm.ListPage, error) {
	if err := s.awaitReadable(ctx); err != nil {
		return raftfsm.ListPage{}, err
	}
	if q.Export && q.After == "" {
		return s.exportPage(ctx, q)
	}
	return s.listPage(ctx, q)
}

func (s *Shard) listPage(ctx context.Context, q raftfsm.ListQuery) (raftfsm.ListPage, error) {
	pacer := newReadPacer(ctx)
	page := s.fsm.ListAtPace(q, pacer)
	if err := pacer.Err(); err != nil {
		return raftfsm.ListPage{}, err
	}
	if err := s.checkRead(); err != nil {
		return raftfsm.ListPage{}, err
	}
	return page, s.checkShardCount(q.Shards)
}

// Forecast is a linearizable read: what falls due when, by queue. It ends with ctx. Only the leader answers
// (*NotLeaderError).
func (s *Shard) Forecast(ctx context.Context, q raftfsm.ForecastQuery) ([]*raftfsm.ForecastRow, error) {
	if err := s.awaitReadable(ctx); err != nil {
		return nil, err
	}
	pacer := newReadPacer(ctx)
	rows, err := s.fsm.ForecastAtPace(q, pacer)
	if err := pacer.Err(); err != nil {
		return nil, err
	}
	if bad, ok := errors.AsType[*raftfsm.RangeError](err); ok {
		return nil, &InvalidError{Field: bad.Field, Value: fmt.Sprint(bad.Value), Limit: bad.Allowed}
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %v", ErrUnavailable, err)
	}
	return rows, s.checkShardCount(q.Shards)
}

// ExtendLease moves the ends of leases to so many milliseconds from now; 0 means the timer's own lease. It returns the
// new ends, Unix milliseconds, in the order of the tokens: 0 for a token that is stale. The timers are of this shard
// (*MovedError). Only the leader answers (*NotLeaderError). Nothing is written: after a leader's death the delivery is
// repeated all the same.
func (s *Shard) ExtendLease(ctx context.Context, tokens []raftfsm.Token, leases []int64) ([]int64, error) {
	switch {
	case len(tokens) != len(leases):
		return nil, &InvalidError{
			Field: "lease",
			Value: fmt.Sprintf("%d for %d tokens", len(leases), len(tokens)),
			Limit: "must be as many as tokens",
		}
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case s.Epoch() == 0:
		return nil, s.NotLeader()
	}
	ends := s.exec.Extend(tokens, leases)
	if ends == nil && len(tokens) > 0 { // the leadership is being handed over
		return nil, &NotLeaderError{}
	}
	owns := s.fsm.Ownership()
	part := raftfsm.Part{Shard: s.c.ID, Modulus: owns.Modulus}
	for _, t := range tokens {
		if owns.Adopting || !part.Has(t.Namespace, t.ID) {
			return nil, &MovedError{int(owns.Shards)}
		}
	}
	return ends, nil
}
