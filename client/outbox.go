package client

import (
	"context"
	"encoding/json"
	"strconv"

	"google.golang.org/protobuf/encoding/protojson"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// Outbox schedules and cancels timers inside a PostgreSQL transaction. An operation takes effect if and only if the
// transaction commits. It needs no Client: "carillon outbox" relays the operations. docs/guides/outbox.md in the
// repository is its guide.
//
// An error is an *InvalidError, or comes from the database and has aborted the transaction.
type Outbox struct {
	exec      func(ctx context.Context, sql string, args ...any) error
	namespace string
}

// SQLOutbox returns the outbox of a transaction of database/sql, such as a *sql.Tx.
func SQLOutbox[Result any](tx interface {
	ExecContext(ctx context.Context, sql string, args ...any) (Result, error)
}) Outbox {
	return outboxOf(tx.ExecContext)
}

// PgxOutbox returns the outbox of a transaction of pgx, such as a pgx.Tx.
func PgxOutbox[Result any](tx interface {
	Exec(ctx context.Context, sql string, args ...any) (Result, error)
}) Outbox {
	return outboxOf(tx.Exec)
}

func outboxOf[Result any](exec func(context.Context, string, ...any) (Result, error)) Outbox {
	return Outbox{exec: func(ctx context.Context, sql string, args ...any) error {
		_, err := exec(ctx, sql, args...)
		return err
	}}
}

// In returns the outbox for another namespace than the default of the database.
func (o Outbox) In(namespace string) Outbox {
	o.namespace = namespace
	return o
}

// Schedule schedules a timer. After counts from this call. Unless IfExists says otherwise, the timer replaces a pending
// one with its ID, because no error could reach the caller. RequestID must be empty.
func (o Outbox) Schedule(ctx context.Context, t Timer) error {
	return o.write(ctx, "schedule", &t, func(*carillonv1.ScheduleRequest) {})
}

// Touch creates the timer, or moves it to After from this call. See Client.Touch.
func (o Outbox) Touch(ctx context.Context, t Timer, how Touch) error {
	return o.write(ctx, "touch", &t, how.addTo)
}

// Cancel cancels a timer, if it is still pending when the operation arrives.
func (o Outbox) Cancel(ctx context.Context, id string) error {
	if err := o.exec(ctx, "SELECT carillon.cancel($1::text, $2::text)", id, o.namespace); err != nil {
		return wrap("cancel", id, err)
	}
	return nil
}

func (o Outbox) write(ctx context.Context, name string, t *Timer, more func(*carillonv1.ScheduleRequest)) error {
	if err := t.check(); err != nil {
		return wrap(name, t.ID, err)
	}
	if t.RequestID != "" {
		return wrap(name, t.ID, invalid("request_id", strconv.Quote(t.RequestID), "the outbox gives each operation its own"))
	}
	request := new(encoder).request(t, "")
	more(request)
	body, err := putBody(request)
	if err == nil {
		err = o.exec(ctx, "SELECT carillon."+name+"($1::text, $2::text, $3::text)", t.ID, body, o.namespace)
	}
	if err != nil {
		return wrap(name, t.ID, err)
	}
	return nil
}

// putBody writes a request as the body of HTTP's PUT, which has the fields of the timer beside those of the request.
func putBody(request *carillonv1.ScheduleRequest) (string, error) {
	text, err := protojson.Marshal(request)
	if err != nil {
		return "", invalid("timer", "", err.Error()) // a text is not UTF-8, or a time is out of range
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(text, &fields); err != nil {
		return "", err
	}
	if err := json.Unmarshal(fields["timer"], &fields); err != nil {
		return "", err
	}
	delete(fields, "timer")
	delete(fields, "id")
	body, err := json.Marshal(fields)
	return string(body), err
}
