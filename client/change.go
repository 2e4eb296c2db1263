package client

import (
	"context"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// Change has the options of a change to one timer. The zero value has the defaults.
type Change struct {
	// ExpectedRevision, if not 0, must be the timer's revision.
	ExpectedRevision int64
	// RequestID is as in Timer.
	RequestID string
}

// Pause says how a timer is paused; the zero value keeps its due time.
type Pause struct {
	// Freeze keeps the time that is left: Resume makes the timer due after it.
	Freeze bool
	// ExpectedRevision, if not 0, must be the timer's revision.
	ExpectedRevision int64
	// RequestID is as in Timer.
	RequestID string
}

// Pause keeps a timer from firing until Resume. A delivery in flight can still be acked: a one-time timer is then done,
// and a recurring timer moves to its next run and stays paused. Pausing a paused timer changes nothing. The result has
// the revision and the request ID. Errors: ErrNotFound, ErrNotPending, *RevisionError, *InvalidError, *OverloadedError,
// ErrUnavailable, ErrUnknown, ErrClosed.
func (c *Client) Pause(ctx context.Context, id string, p Pause) (Scheduled, error) {
	fillRequestID(&p.RequestID)
	pb, err := write(ctx, c, "pause", id, (*endpoint).Pause, &carillonv1.PauseRequest{
		Namespace:        c.cfg.Namespace,
		Id:               id,
		Freeze:           p.Freeze,
		RequestId:        p.RequestID,
		ExpectedRevision: p.ExpectedRevision,
	})
	return Scheduled{
		Revision:         pb.GetRevision(),
		DeliveryUnderWay: pb.GetDeliveryUnderWay(),
		RequestID:        p.RequestID,
	}, err
}

// Resume ends a pause. The timer fires at its due time, or at once if that has passed; a recurring timer follows its
// misfire policy. A frozen timer is due after the time that was left. Errors: those of Pause, and ErrNotPaused.
func (c *Client) Resume(ctx context.Context, id string, x Change) (Scheduled, error) {
	fillRequestID(&x.RequestID)
	pb, err := write(ctx, c, "resume", id, (*endpoint).Resume, &carillonv1.ResumeRequest{
		Namespace: c.cfg.Namespace, Id: id, RequestId: x.RequestID, ExpectedRevision: x.ExpectedRevision,
	})
	return changed(pb, x.RequestID), err
}

// FireNow makes a pending timer due at once. A recurring timer fires one more time, after the run that is under way,
// and keeps its schedule. Errors: those of Pause, and ErrPaused.
func (c *Client) FireNow(ctx context.Context, id string, x Change) (Scheduled, error) {
	fillRequestID(&x.RequestID)
	pb, err := write(ctx, c, "fire", id, (*endpoint).FireNow, &carillonv1.FireNowRequest{
		Namespace: c.cfg.Namespace, Id: id, RequestId: x.RequestID, ExpectedRevision: x.ExpectedRevision,
	})
	return changed(pb, x.RequestID), err
}

// changeResponse is what the responses to Reschedule, Resume and FireNow have in common.
type changeResponse interface {
	GetDue() *timestamppb.Timestamp
	GetRevision() int64
	GetDeliveryUnderWay() bool
	GetWarnings() []string
}

func changed(pb changeResponse, requestID string) Scheduled {
	return Scheduled{
		Due:              timeOf(pb.GetDue()),
		Revision:         pb.GetRevision(),
		DeliveryUnderWay: pb.GetDeliveryUnderWay(),
		RequestID:        requestID,
		Warnings:         Warnings(strings.Join(pb.GetWarnings(), "\n")),
	}
}

// Explanation is the history of a timer.
type Explanation struct {
	Timer TimerStatus
	// Events are in chronological order. Only the last 8 failed attempts are kept.
	Events []Event
}

// Event is something that happened to a timer.
type Event struct {
	At time.Time
	// Kind is one of accepted, due, waits, handed-out, failed, lapsed, acked, sent, cancelled, paused, expired, dead,
	// leader and skipped.
	Kind string
	// Node and Epoch identify the leader at the time. They are empty and 0 if that is no longer known.
	Node  string
	Epoch int64
	// Text is for people, such as an attempt's error or the reason for a delay.
	Text string
}

// Explain returns a timer's history, even of a finished timer while it is retained. An unknown timer is ErrNotFound.
func (c *Client) Explain(ctx context.Context, id string) (Explanation, error) {
	request := &carillonv1.ExplainRequest{Namespace: c.cfg.Namespace, Id: id}
	pb, err := read(ctx, c, "explain", id, (*endpoint).Explain, request)
	return Explanation{Timer: statusOf(pb.GetTimer()), Events: each(pb.GetEvents(), eventOf)}, err
}

func eventOf(pb *carillonv1.Event) Event {
	return Event{
		At:    timeOf(pb.GetAt()),
		Kind:  pb.GetKind(),
		Node:  pb.GetNode(),
		Epoch: pb.GetEpoch(),
		Text:  pb.GetText(),
	}
}
