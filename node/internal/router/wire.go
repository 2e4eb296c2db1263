package router

import (
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// This file converts timers, queries and pages to and from the form in which they travel between nodes.

// RecordToProto returns a timer as it travels between nodes; nil for nil.
func RecordToProto(r *raftfsm.Record) *logv1.Record {
	if r == nil {
		return nil
	}
	return &logv1.Record{
		Timer: &logv1.Schedule{
			Namespace:   r.Namespace,
			Id:          r.ID,
			DueMs:       r.Due,
			Queue:       r.Queue,
			Payload:     r.Payload,
			ContentType: r.ContentType,
			Headers:     r.Headers,
			Labels:      r.Labels,
			Extra:       r.Extra,
			Retry: &logv1.RetryPolicy{
				LeaseMs:          r.Retry.Lease,
				InitialBackoffMs: r.Retry.InitialBackoff,
				MaxBackoffMs:     r.Retry.MaxBackoff,
				Multiplier:       r.Retry.Multiplier,
				MaxAttempts:      r.Retry.MaxAttempts,
			},
		},
		Accepted:  r.Accepted,
		Revision:  r.Revision,
		Attempt:   r.Attempt,
		NextDueMs: r.NextDue,
		CreatedMs: r.Created,
		LastError: r.LastError,
	}
}

// RecordFromProto undoes RecordToProto. It returns nil if the message has no timer.
func RecordFromProto(p *logv1.Record) *raftfsm.Record {
	timer := p.GetTimer()
	if timer == nil {
		return nil
	}
	return &raftfsm.Record{
		Namespace:   timer.Namespace,
		ID:          timer.Id,
		Due:         timer.DueMs,
		Queue:       timer.Queue,
		Payload:     timer.Payload,
		ContentType: timer.ContentType,
		Headers:     timer.Headers,
		Labels:      timer.Labels,
		Extra:       timer.Extra,
		Retry: raftfsm.RetryPolicy{
			Lease:          timer.Retry.GetLeaseMs(),
			InitialBackoff: timer.Retry.GetInitialBackoffMs(),
			MaxBackoff:     timer.Retry.GetMaxBackoffMs(),
			Multiplier:     timer.Retry.GetMultiplier(),
			MaxAttempts:    timer.Retry.GetMaxAttempts(),
		},
		Accepted:  p.Accepted,
		Revision:  p.Revision,
		Attempt:   p.Attempt,
		NextDue:   p.NextDueMs,
		Created:   p.CreatedMs,
		LastError: p.LastError,
	}
}

func statusToProto(s raftfsm.Status) *logv1.TimerRead {
	p := &logv1.TimerRead{
		Record:      RecordToProto(s.Record),
		State:       uint32(s.State),
		FinishedMs:  s.FinishedAt,
		HandedMs:    s.DispatchedAt,
		HandedEpoch: s.DispatchEpoch,
		Fired:       s.Fired,
		Waits:       s.Waits,
		DeadRuns:    s.DeadRuns,
	}
	if r := s.Returned; r != nil {
		p.Returned = &logv1.Returned{
			AtMs:     r.At,
			HandedMs: r.DispatchedAt,
			Epoch:    r.Epoch,
			Attempt:  r.Attempt,
			Count:    uint32(r.Count),
			Why:      r.Why,
		}
	}
	for _, e := range s.Epochs {
		p.Epochs = append(p.Epochs, &logv1.EpochStart{Epoch: e.Epoch, Node: e.Node, BegunMs: e.Begun})
	}
	return p
}

func statusFromProto(p *logv1.TimerRead) raftfsm.Status {
	s := raftfsm.Status{
		Record:        RecordFromProto(p.Record),
		State:         raftfsm.State(p.State),
		FinishedAt:    p.FinishedMs,
		DispatchedAt:  p.HandedMs,
		DispatchEpoch: p.HandedEpoch,
		Fired:         p.Fired,
		Waits:         p.Waits,
		DeadRuns:      p.DeadRuns,
	}
	if r := p.Returned; r != nil {
		s.Returned = &raftfsm.Returned{
			At:           r.AtMs,
			DispatchedAt: r.HandedMs,
			Epoch:        r.Epoch,
			Attempt:      r.Attempt,
			Count:        int(r.Count),
			Why:          r.Why,
		}
	}
	for _, e := range p.Epochs {
		s.Epochs = append(s.Epochs, raftfsm.EpochStart{Epoch: e.Epoch, Node: e.Node, Begun: e.BegunMs})
	}
	return s
}

func listQueryToProto(q raftfsm.ListQuery) *logv1.PageRead {
	return &logv1.PageRead{
		Namespace: q.Namespace,
		Prefix:    q.Prefix,
		After:     q.After,
		Limit:     uint32(q.Limit),
		Filter:    q.Filter,
		Count:     q.Count,
		First:     q.First,
		Dead:      q.Dead,
		Look:      uint32(q.ScanLimit),
		Shards:    uint32(q.Shards),
		Bytes:     uint32(q.Bytes),
		Finished:  q.Finished,
		ByTime:    q.ByTime,
		Export:    q.Export,
		View:      q.View,
	}
}

func listQueryFromProto(p *logv1.PageRead) raftfsm.ListQuery {
	return raftfsm.ListQuery{
		Namespace: p.Namespace,
		Prefix:    p.Prefix,
		After:     p.After,
		Limit:     int(p.Limit),
		Filter:    p.Filter,
		Count:     p.Count,
		First:     p.First,
		Dead:      p.Dead,
		ScanLimit: int(p.Look),
		Shards:    int(p.Shards),
		Bytes:     int(p.Bytes),
		Finished:  p.Finished,
		ByTime:    p.ByTime,
		Export:    p.Export,
		View:      p.View,
	}
}

func pageToProto(page raftfsm.ListPage) *logv1.Page {
	p := &logv1.Page{More: page.More, Last: page.Last, View: page.View, Count: page.Count, End: page.End, Groups: page.Groups.Sorted()}
	for _, timer := range page.Timers {
		p.Timers = append(p.Timers, statusToProto(timer))
	}
	return p
}

func pageFromProto(p *logv1.Page) raftfsm.ListPage {
	page := raftfsm.ListPage{More: p.More, Last: p.Last, View: p.View, Count: p.Count, End: p.End}
	for _, group := range p.Groups {
		page.Groups.Add(group.Name, group.Count, group.LastDiedMs)
	}
	for _, timer := range p.Timers {
		page.Timers = append(page.Timers, statusFromProto(timer))
	}
	return page
}

func forecastQueryToProto(q raftfsm.ForecastQuery) *logv1.ForecastRead {
	return &logv1.ForecastRead{
		Namespace: q.Namespace,
		Queue:     q.Queue,
		FromMs:    q.From,
		StepMs:    q.Step,
		Steps:     uint32(q.Steps),
		Rows:      uint32(q.Rows),
		Shards:    uint32(q.Shards),
	}
}

func forecastQueryFromProto(p *logv1.ForecastRead) raftfsm.ForecastQuery {
	return raftfsm.ForecastQuery{
		Namespace: p.Namespace,
		Queue:     p.Queue,
		From:      p.FromMs,
		Step:      p.StepMs,
		Steps:     int(p.Steps),
		Rows:      int(p.Rows),
		Shards:    int(p.Shards),
	}
}

func tokensToProto(tokens []raftfsm.Token) [][]byte {
	encoded := make([][]byte, len(tokens))
	for i, token := range tokens {
		encoded[i] = token.Append(nil)
	}
	return encoded
}

// TokensFromProto parses the tokens of deliveries.
func TokensFromProto(encoded [][]byte) ([]raftfsm.Token, error) {
	tokens := make([]raftfsm.Token, len(encoded))
	for i, raw := range encoded {
		token, err := raftfsm.ParseToken(raw)
		if err != nil {
			return nil, err
		}
		tokens[i] = token
	}
	return tokens, nil
}
