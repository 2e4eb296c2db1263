package transport

import (
	"context"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/convert"
)

// A shard whose leader is missing or hangs must not hold up the acks for other shards. So a stream's acks, and likewise
// its lease extensions, are batched by shard, and each shard's batches are sent by goroutines of their own. The cost:
// acks are settled out of order.
//
// An ack that was read is settled even if the stream ends, so it never turns into another attempt. If settling fails,
// the worker is told and sends it again.

const (
	// maxBacklog bounds the settlements of a stream whose outcome is not sent yet, and likewise its extensions. Beyond it
	// the stream is not read.
	maxBacklog = 8 * convert.MaxListItems
	// maxShards bounds the shards for which a stream has a goroutine.
	maxShards = 256
	// maxSettleCalls is how many goroutines a stream may have before a shard gets no second one for acks. Several calls
	// to one shard are useful because the shard defers acks to batch them: an ack that waited here for the call before it
	// would be deferred twice, and could be overtaken.
	maxSettleCalls = 64
)

// shardBatches holds, by shard, the items that wait for a call. It is guarded by work.mu.
type shardBatches[T any] map[uint32]*shardBatch[T]

type shardBatch[T any] struct {
	waiting []T
	// batchers counts the goroutines that make calls for this shard.
	batchers int
}

// add queues an item for its shard. The caller holds w.mu.
//
// It starts a goroutine if the shard has none. It starts another if all of the shard's are in a call and the stream has
// fewer than maxBatchers. Otherwise the item joins the shard's next call.
func (b shardBatches[T]) add(w *work, shard uint32, item T, maxBatchers int, call func(w *work, batch []T)) {
	shard %= maxShards // a made-up token can name any shard
	batch := b[shard]
	if batch == nil {
		batch = &shardBatch[T]{}
		b[shard] = batch
	}
	allInCalls := len(batch.waiting) == 0
	batch.waiting = append(batch.waiting, item)
	if batch.batchers > 0 && (!allInCalls || w.batchers >= maxBatchers) {
		return
	}
	batch.batchers++
	w.batchers++
	w.spawn(func() error {
		for items := b.next(w, shard); items != nil; items = b.next(w, shard) {
			call(w, items)
		}
		w.sub.Signal() // a draining sender may be waiting for this
		return nil
	})
}

// next returns the items for a goroutine's next call. If there are none, it counts that goroutine as ended.
func (b shardBatches[T]) next(w *work, shard uint32) []T {
	w.mu.Lock()
	defer w.mu.Unlock()
	batch := b[shard]
	if n := min(len(batch.waiting), convert.MaxListItems); n > 0 {
		items := batch.waiting[:n:n]
		batch.waiting = batch.waiting[n:]
		return items
	}
	w.batchers--
	batch.batchers--
	if batch.batchers == 0 {
		delete(b, shard)
	}
	return nil
}

// parseSettlements returns the acks, nacks and releases of a message, and those of their tokens that are valid. An
// invalid token is answered as stale and is no error, because the stream carries other deliveries too.
func (w *work) parseSettlements(msg *carillonv1.WorkRequest) (settlements []settlement, tokens []raftfsm.Token) {
	n := len(msg.Acks) + len(msg.Nacks) + len(msg.Returns)
	settlements = make([]settlement, 0, n)
	tokens = make([]raftfsm.Token, 0, n)
	reader := w.server.tokenReader(w.ctx)
	add := func(signed []byte, command func(raftfsm.Token) *raftfsm.Command) {
		token, err := w.readToken(reader, signed)
		if err != nil {
			w.server.count(&w.server.counts.BadTokens, 1)
			settlements = append(settlements, settlement{token: signed})
			return
		}
		settlements = append(settlements, settlement{token: signed, command: command(token), shard: token.Shard})
		tokens = append(tokens, token)
	}
	for i, signed := range msg.Acks {
		add(signed, func(t raftfsm.Token) *raftfsm.Command { return convert.AckCommand(t, msg.AckNotes, i) })
	}
	for _, nack := range msg.Nacks {
		add(nack.Token, func(t raftfsm.Token) *raftfsm.Command { return convert.NackCommand(t, nack) })
	}
	for _, signed := range msg.Returns {
		add(signed, func(t raftfsm.Token) *raftfsm.Command { return convert.ReleaseCommand(t, "its worker gave it back") })
	}
	return settlements, tokens
}

// readToken is reader.read, except that it skips the signature of a delivery that is in flight on this very stream.
func (w *work) readToken(reader tokenReader, signed []byte) (raftfsm.Token, error) {
	if reader.signer != nil {
		token, err := tokenReader{}.read("token", signed)
		w.mu.Lock()
		_, inFlight := w.inFlight[token]
		w.mu.Unlock()
		if inFlight {
			return token, err
		}
	}
	return reader.read("token", signed)
}

// queueSettlements ends the flight of deliveries and queues their settlements.
func (w *work) queueSettlements(settlements []settlement, tokens []raftfsm.Token) {
	w.server.lostWorkers.forget(tokens)
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, token := range tokens {
		delete(w.inFlight, token)
	}
	w.unsettled += len(settlements)
	for _, s := range settlements {
		w.settlements.add(w, s.shard, s, maxSettleCalls, (*work).settleBatch)
	}
}

func (w *work) settleBatch(batch []settlement) {
	ctx, cancel := context.WithTimeout(w.server.background, settleTimeout)
	defer cancel()
	settled := w.server.settle(ctx, batch, w.server.backend.Settle)
	w.mu.Lock()
	w.settled = append(w.settled, settled...)
	w.mu.Unlock()
	w.sub.Signal()
}

// extension is a worker's request for a longer lease.
type extension struct {
	token raftfsm.Token
	// leaseMs counts from now; 0 means the timer's own lease.
	leaseMs int64
}

// queueExtensions checks and queues the lease extensions of a message.
func (w *work) queueExtensions(items []*carillonv1.Extend) error {
	leases, err := convert.Leases("extends", items)
	if err != nil || len(items) == 0 {
		return err
	}
	reader := w.server.tokenReader(w.ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, item := range items {
		token, err := reader.read("extends", item.Token)
		if err != nil {
			w.server.count(&w.server.counts.BadTokens, 1)
			continue
		}
		w.extending++
		const noSecondCall = 0
		w.extensions.add(w, token.Shard, extension{token: token, leaseMs: leases[i]}, noSecondCall, (*work).extendBatch)
	}
	return nil
}

// extendBatch drops the extensions that fail, because the worker asks again before the leases end.
func (w *work) extendBatch(batch []extension) {
	defer w.shrinkBacklog(&w.extending, len(batch))
	tokens := make([]raftfsm.Token, len(batch))
	leases := make([]int64, len(batch))
	for i, item := range batch {
		tokens[i] = item.token
		leases[i] = item.leaseMs
	}
	ctx, cancel := context.WithTimeout(w.server.background, settleTimeout)
	defer cancel()
	leaseEnds, err := w.server.backend.ExtendLease(ctx, tokens, leases)
	if err != nil {
		w.server.config.Logger.Debug("failed to extend leases", "worker", w.worker, "count", len(batch), "error", err)
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, token := range tokens {
		if _, ok := w.inFlight[token]; ok && leaseEnds[i] != 0 {
			w.inFlight[token] = leaseEnds[i]
		}
	}
}

// awaitBacklog blocks while the stream is over maxBacklog. It returns false if the stream ends meanwhile.
func (w *work) awaitBacklog() bool {
	for {
		w.mu.Lock()
		full := w.unsettled > maxBacklog || w.extending > maxBacklog
		w.mu.Unlock()
		if !full {
			return true
		}
		select {
		case <-w.backlogShrunk:
		case <-w.ctx.Done():
			return false
		}
	}
}

// shrinkBacklog subtracts n from w.unsettled or w.extending, and wakes the reader.
func (w *work) shrinkBacklog(count *int, n int) {
	w.mu.Lock()
	*count -= n
	w.mu.Unlock()
	select {
	case w.backlogShrunk <- struct{}{}:
	default: // a signal is there already
	}
}
