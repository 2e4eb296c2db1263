package model

import (
	"testing"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// Each history begins with a timer that is scheduled at revision 1 and is due at once. Its times are in milliseconds.
func TestOnlySomeHistoriesHaveAnOrder(t *testing.T) {
	t.Parallel()
	const start = 20_000 * day
	during := func(from, to millis, rule callRule) *operation {
		return &operation{start: time.UnixMilli(start + from), end: time.UnixMilli(start + to), rule: rule}
	}
	written := func(from, to millis, rule writeRule, answer reply) *operation {
		return during(from, to, func(m *contested, o *operation) bool { return rule(m, o, answer) })
	}
	moved := func(from, to millis, expected, revision int64) *operation {
		return written(from, to, rescheduling(hour, expected), reply{revision: revision, due: start + to + hour})
	}
	cancelledAs := func(from, to millis, outcome carillonv1.CancelOutcome) *operation {
		return written(from, to, cancelling(0), reply{revision: 2, outcome: outcome})
	}
	token := []byte("token")
	delivered := func(at millis) *operation {
		d := &carillonv1.Delivery{Token: token, Revision: 1, Attempt: 1, HandedOut: protoInstant(start + at)}
		return during(at, at+1, delivering(d))
	}
	acked := func(from, to millis) *operation {
		return during(from, to, answering(token, nil, carillonv1.SettleOutcome_SETTLE_OUTCOME_DONE, 1))
	}
	mismatch := written(10, 20, rescheduling(hour, 1), reply{refusal: carillonv1.ReasonRevision})
	for _, c := range []struct {
		name     string
		history  []*operation
		hasOrder bool
	}{
		{"the later of two calls at once comes first", []*operation{moved(10, 20, 0, 3), moved(15, 25, 0, 2)}, true},
		{"a call comes before one that had ended", []*operation{moved(10, 20, 0, 3), moved(20, 25, 0, 2)}, false},
		{"one of two calls gets the revision that both expect", []*operation{mismatch, moved(10, 20, 1, 2)}, true},
		{"both get it", []*operation{moved(10, 20, 1, 3), moved(10, 20, 1, 2)}, false},
		{"neither gets it", []*operation{mismatch}, false},
		{"a cancel tells of a delivery", []*operation{cancelledAs(10, 20, saysFiring), delivered(15)}, true},
		{"a cancel hides a delivery", []*operation{cancelledAs(10, 20, saysCancelled), delivered(15)}, false},
		{"a cancel invents a delivery", []*operation{cancelledAs(10, 20, saysFiring)}, false},
		{"an ack comes before a cancel", []*operation{delivered(5), cancelledAs(10, 20, saysFired), acked(10, 20)}, true},
		{"an ack counts after a move", []*operation{delivered(5), moved(10, 20, 0, 2), acked(10, 20)}, false},
		{"a timer is delivered twice without a fault", []*operation{delivered(5), delivered(15)}, false},
	} {
		scheduled := written(0, 1, scheduling(settings{}, 0, ifExistsFail, 0), reply{revision: 1, due: start})
		race := &contest{operations: append(c.history, scheduled)}
		if err := race.findOrder(); (err == nil) != c.hasOrder {
			t.Errorf("%s: got %v, want an order: %v", c.name, err, c.hasOrder)
		}
	}
}
