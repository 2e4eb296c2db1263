package outbox

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/carillon-timers/carillon/client"
)

const (
	// pageRows is how many rows one query looks at.
	pageRows = 1000
	// A term reads no more while so many rows or bytes are in flight. One namespace gets only a part, because the rows of a
	// namespace at its rate limit stay in flight until their timeout.
	maxRowsInFlight        = 10_000
	maxBytesInFlight       = 64 << 20
	maxRowsOfOneNamespace  = 3000
	maxBytesOfOneNamespace = maxBytesInFlight / 2
	// retriesPerSecond bounds the retries that fail again. One that succeeds does not count, so a backlog drains at full speed.
	retriesPerSecond = 1000
)

var (
	errClusterDown    = errors.New("the cluster is unavailable")
	errClusterChanged = errors.New("the cluster has another ID")
)

// load is what is in flight.
type load struct{ rows, bytes int }

// term is the work of a relay while it has the lease. It ends at the first error of the database. Nothing is lost by that,
// because the rows that were in flight are still in the table. Only the goroutine of run touches its fields.
type term struct {
	relay  *Relay
	db     *database
	lease  *lease
	sender *sender

	// busy has the keys whose first row is in flight, or is not settled yet.
	busy        map[int64]bool
	inFlight    load
	byNamespace map[string]load
	sending     sync.WaitGroup
	outcomes    chan outcome
	unsettled   []outcome
	// chained is true if an unsettled row has a next one, which waits for it.
	chained bool

	pollAt time.Time
	// behind is true if the last poll may have left new rows out.
	behind bool
	// retries is how many waiting rows may still be read before refillAt.
	retries  int
	refillAt time.Time
}

func newTerm(r *Relay, db *database, held *lease) *term {
	return &term{
		relay:       r,
		db:          db,
		lease:       held,
		busy:        map[int64]bool{},
		byNamespace: map[string]load{},
		outcomes:    make(chan outcome, maxRowsInFlight),
	}
}

// run relays until stop ends or something fails. When it returns, nothing more is sent.
func (t *term) run(stop context.Context) error {
	ctx, cancel := context.WithCancel(context.WithoutCancel(stop)) // what is in flight outlasts a stop
	defer t.sending.Wait()
	defer cancel()
	cluster, err := t.dial(ctx)
	if err != nil {
		return err
	}
	defer cluster.Close()
	t.sender = newSender(cluster)

	for stop.Err() == nil {
		switch status := t.relay.Status(); {
		case !status.ClusterUp:
			return errors.Join(errClusterDown, t.drain(ctx))
		case status.Cluster != t.lease.cluster:
			return errors.Join(errClusterChanged, t.drain(ctx))
		}
		if err := t.step(ctx); err != nil {
			return err
		}
		t.await(stop)
	}
	return t.drain(ctx)
}

// dial connects to the cluster for this term alone, so that no request of an earlier term can still be queued.
func (t *term) dial(ctx context.Context) (*client.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	config := t.relay.config.Cluster
	config.DialOptions = append(slices.Clone(config.DialOptions),
		grpc.WithContextDialer(t.lease.dial), grpc.WithChainUnaryInterceptor(t.lease.intercept))
	cluster, err := client.Dial(ctx, config)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errClusterDown, err)
	}
	return cluster, nil
}

// step settles the rows that have an outcome, and sends more.
func (t *term) step(ctx context.Context) error {
	if err := t.lease.keep(ctx); err != nil {
		return err
	}
	chainedKeys, err := t.settle(ctx)
	if err != nil || !t.hasRoom() {
		return err
	}
	s := selection{keys: chainedKeys}
	if t.shouldPoll() {
		t.addPoll(&s)
	}
	if len(s.keys) == 0 && s.newRows == 0 {
		return nil
	}
	began := time.Now()
	found, err := t.db.read(ctx, s)
	if err != nil {
		return err
	}
	if s.newRows > 0 {
		t.behind = found.new.full(s.newRows) || len(s.skipNamespaces) > 0 || len(found.waiting.rows) > 0
		t.retries -= found.waiting.seen
		// Passing over a long backlog makes a poll slow. It must leave time for the other work.
		t.pollAt = began.Add(max(t.relay.config.Poll, 3*time.Since(began)))
	}
	for _, r := range slices.Concat(found.given.rows, found.new.rows, found.waiting.rows) {
		if !t.busy[r.key] {
			t.start(ctx, r)
		}
	}
	return nil
}

func (t *term) hasRoom() bool {
	return t.inFlight.rows < maxRowsInFlight && t.inFlight.bytes < maxBytesInFlight
}

// fullNamespaces lists the namespaces that have their share in flight.
func (t *term) fullNamespaces() (full []string) {
	for namespace, l := range t.byNamespace {
		if l.rows >= maxRowsOfOneNamespace || l.bytes >= maxBytesOfOneNamespace {
			full = append(full, namespace)
		}
	}
	return full
}

func (t *term) shouldPoll() bool {
	return t.hasRoom() && (!time.Now().Before(t.pollAt) || t.behind && len(t.fullNamespaces()) == 0)
}

// addPoll makes a selection look for new rows, and for waiting rows that are due.
func (t *term) addPoll(s *selection) {
	if now := time.Now(); !now.Before(t.refillAt) {
		t.retries = retriesPerSecond
		t.refillAt = now.Add(time.Second)
	}
	s.newRows = pageRows
	s.waitingRows = min(t.retries, pageRows)
	s.skipKeys = slices.AppendSeq(slices.Clone(s.keys), maps.Keys(t.busy))
	s.skipNamespaces = t.fullNamespaces()
}

// start sends a row in a goroutine of its own. So a row that meets a dead shard or a rate limit delays no other.
func (t *term) start(ctx context.Context, r *row) {
	t.busy[r.key] = true
	t.account(r, +1)
	t.sending.Go(func() {
		select {
		case t.outcomes <- t.sender.send(ctx, r):
		case <-ctx.Done():
		}
	})
}

// account adds a row to what is in flight, or with the sign -1 takes it away.
func (t *term) account(r *row, sign int) {
	add := func(l load) load { return load{rows: l.rows + sign, bytes: l.bytes + sign*r.size()} }
	t.inFlight = add(t.inFlight)
	t.byNamespace[r.namespace] = add(t.byNamespace[r.namespace])
	if t.byNamespace[r.namespace].rows == 0 {
		delete(t.byNamespace, r.namespace)
	}
}

// await collects outcomes until another step is worth its round trips.
func (t *term) await(stop context.Context) {
	wakeAt := t.lease.renewAt()
	if t.hasRoom() && t.pollAt.Before(wakeAt) {
		wakeAt = t.pollAt
	}
	wake := time.NewTimer(time.Until(wakeAt))
	defer wake.Stop()
	for len(t.outcomes) > 0 || !t.chained && !t.shouldPoll() {
		select {
		case o := <-t.outcomes:
			t.collect(o)
		case <-wake.C:
			return
		case <-stop.Done():
			return
		}
	}
}

func (t *term) collect(o outcome) {
	t.account(o.row, -1)
	t.unsettled = append(t.unsettled, o)
	t.chained = t.chained || o.frees()
	if o.attempts > 0 && o.result != deferred {
		t.retries++
	}
}

// settle writes the outcomes to the database. It returns the keys whose next row may now be sent.
func (t *term) settle(ctx context.Context) (chainedKeys []int64, err error) {
	for len(t.outcomes) > 0 {
		t.collect(<-t.outcomes)
	}
	if len(t.unsettled) == 0 {
		return nil, nil
	}
	if err := t.db.settle(ctx, t.unsettled); err != nil {
		return nil, err
	}
	for _, o := range t.unsettled {
		delete(t.busy, o.key)
		t.report(o)
		if o.frees() {
			chainedKeys = append(chainedKeys, o.key)
		}
	}
	t.unsettled = nil
	t.chained = false
	return chainedKeys, nil
}

// report counts and logs an outcome.
func (t *term) report(o outcome) {
	for _, warning := range o.warnings {
		t.relay.warn("row is probably not what was meant", "namespace", o.namespace, "id", o.id, "warning", warning)
	}
	switch o.result {
	case applied:
		t.relay.update(func(s *Status) { s.Applied++ })
	case refused:
		t.relay.update(func(s *Status) { s.Refused++ })
		t.relay.warn("row refused; see carillon.refusals", "namespace", o.namespace, "id", o.id, "error", o.err)
	case deferred:
		t.relay.update(func(s *Status) { s.Deferred++ })
		t.relay.warn("row waits; see carillon.outbox", "namespace", o.namespace, "id", o.id, "error", o.err)
	}
}

// drain waits for the rows in flight, which takes at most sendTimeout, and settles them.
func (t *term) drain(ctx context.Context) error {
	for t.inFlight.rows > 0 {
		t.collect(<-t.outcomes)
	}
	_, err := t.settle(ctx)
	return err
}
