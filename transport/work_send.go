package transport

import (
	"context"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/transport/convert"
	"github.com/carillon-timers/carillon/transport/hub"
)

// heartbeatInterval leaves a margin to HeartbeatLimit.
const heartbeatInterval = 4 * time.Second

// sendLoop takes deliveries as far as credits allow and sends them, together with the outcomes of acks and with
// heartbeats, until the stream ends. It is the stream's only sender, so the hub's order is the order on the wire.
func (w *work) sendLoop() error {
	h := w.server.hub
	defer h.Unsubscribe(w.sub)
	heartbeats := time.NewTicker(heartbeatInterval)
	defer heartbeats.Stop()
	batch := make([]executor.Delivery, 0, hub.MaxTake)
	heartbeatDue := true // the first heartbeat confirms the subscription
	for {
		w.endIfUnauthorized()
		batch = h.Take(w.sub, batch[:0])
		w.trackInFlight(batch)
		settled, drained := w.takeSettled()
		select {
		case <-heartbeats.C: // a busy stream has heartbeats too
			heartbeatDue = true
		default:
		}
		if len(batch) > 0 || len(settled) > 0 || heartbeatDue {
			sent, err := w.sendAll(batch, settled, heartbeatDue)
			if err != nil {
				w.unsent = batch[sent:]
				w.countLostAtMostOnce(w.unsent)
				return err
			}
			heartbeatDue = false
			continue
		}
		if drained != nil {
			return drained
		}
		if !h.Await(w.sub) {
			continue
		}
		select {
		case <-w.sub.Wake():
		case <-heartbeats.C:
			heartbeatDue = true
		case <-w.ctx.Done():
			return context.Cause(w.ctx)
		}
	}
}

// endIfUnauthorized ends the stream if its token has expired or was revoked.
func (w *work) endIfUnauthorized() {
	if err := w.server.reauthorize(w.secret, w.sub.Queue().Namespace); err != nil {
		w.drain(err)
		w.finish(err)
	}
}

// trackInFlight remembers deliveries until they are acknowledged. At-most-once timers are completed already.
func (w *work) trackInFlight(batch []executor.Delivery) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, d := range batch {
		if !d.Record.Extra.GetAtMostOnce() {
			w.inFlight[d.Token] = d.LeaseEnd
		}
	}
}

// takeSettled returns the outcomes to send next. Once a draining stream has none left and expects none, drained is the
// error that it ends with.
func (w *work) takeSettled() (settled []*carillonv1.Settled, drained error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := min(len(w.settled), convert.MaxListItems)
	settled = w.settled[:n:n]
	w.settled = w.settled[n:]
	if n == 0 && len(w.settlements) == 0 {
		return nil, w.draining
	}
	return settled, nil
}

// sendAll sends everything in as few messages as fit, and returns how many deliveries it has sent. The slots can be
// reused afterwards, because Send has encoded them.
func (w *work) sendAll(batch []executor.Delivery, settled []*carillonv1.Settled, heartbeat bool) (sent int, err error) {
	msg := &carillonv1.WorkResponse{Settled: settled}
	if heartbeat {
		msg.Heartbeat = &carillonv1.Heartbeat{Now: convert.Timestamp(w.server.config.Now().UnixMilli())}
	}
	signer := w.server.signer()
	msgBytes := 0
	for i, d := range batch {
		slot := &w.slots[i]
		w.server.fillDelivery(slot, d, signer)
		size := slot.SizeVT()
		if i > sent && msgBytes+size > maxMessageBytes {
			msg.Deliveries = w.slotList[sent:i]
			if err := w.sendMessage(msg); err != nil {
				return sent, err
			}
			sent = i
			msg = &carillonv1.WorkResponse{}
			msgBytes = 0
		}
		w.slotList[i] = slot
		msgBytes += size
	}
	msg.Deliveries = w.slotList[sent:len(batch)]
	if err := w.sendMessage(msg); err != nil {
		return sent, err
	}
	clear(batch) // lets the records be collected
	return len(batch), nil
}

func (w *work) sendMessage(msg *carillonv1.WorkResponse) error {
	w.sendCount.Add(1)
	err := w.stream.Send(msg)
	w.sendCount.Add(1)
	if err != nil {
		return err
	}
	w.server.count(&w.server.counts.Sent, len(msg.Deliveries))
	w.visit.Delivered(msg.Deliveries)
	w.shrinkBacklog(&w.unsettled, len(msg.Settled))
	return nil
}

// countLostAtMostOnce counts the at-most-once timers among deliveries that could not be sent. They cannot be released,
// because the worker may have got them.
func (w *work) countLostAtMostOnce(unsent []executor.Delivery) {
	for _, d := range unsent {
		if d.Record.Extra.GetAtMostOnce() {
			w.server.config.Unsent.LoseOne(executor.LostConsumerGone, d.Record.Namespace, d.Record.ID)
		}
	}
}
