package group

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/raftlib"
)

// Run runs the replica until the context ends, Close is called or the replica stops by itself. It returns when all has
// stopped, in bounded time; the error says why the replica stopped by itself, or what did not stop. It is called once.
func (r *replica) Run(parent context.Context) error {
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	r.mu.Lock()
	if r.cancel != nil || r.closed {
		r.mu.Unlock()
		return fmt.Errorf("run %s: %w", r.c.Name, ErrUnavailable)
	}
	r.cancel = cancel
	r.mu.Unlock()
	defer close(r.done)

	var helpers sync.WaitGroup
	quit := make(chan struct{})
	err := ErrUnavailable
	if r.d.Turns.acquire(r.c.ID, ctx.Done()) {
		err = r.start()
		r.d.Turns.release()
	}
	if err == nil {
		helpers.Go(func() { r.proposals.send(quit) })
		helpers.Go(func() { r.confirmReads(quit) })
		helpers.Go(func() { r.verifying.await(quit) })
		helpers.Go(func() { r.snapshots.run(ctx) })
		helpers.Go(func() { r.compactOnDemand(ctx) })
		if state, ok := r.state.(Erasable); ok && r.c.EraseWithin > 0 {
			helpers.Go(func() { r.padOldEntries(ctx, state) })
		}
		if r.d.Heartbeats != nil {
			helpers.Go(func() { r.liveness.run(ctx, r.d.Heartbeats) })
		}
		r.leadership.run(ctx)
		if cause := context.Cause(ctx); parent.Err() == nil && !errors.Is(cause, context.Canceled) {
			err = cause
		}
	}
	err = errors.Join(err, r.stop(&helpers, quit))
	if err != nil {
		return fmt.Errorf("%s: %w", r.c.Name, err)
	}
	return nil
}

// start starts Raft. It restores the last snapshot before it returns.
func (r *replica) start() (err error) {
	fsm := &fsm{r: r}
	defer func() {
		// Raft panics if it cannot write its term or read its log.
		p := recover()
		if cause := raftlib.MissingEntry(p); cause != nil {
			err = r.startError(cause, fsm.refused)
		} else if p != nil {
			err = fmt.Errorf("start Raft: panic: %v", p)
		}
	}()
	r.lastIndexAtStart, err = r.disk.LastIndex()
	if err != nil {
		return err
	}
	r.logStart()
	started, err := raft.NewRaft(r.raftConfig(), fsm, r.cache, r.disk, r.stores.Snapshots, r.transport)
	if err != nil {
		return r.startError(err, fsm.refused)
	}
	started.RegisterObserver(raft.NewObserver(nil, false, r.observeCandidate))
	r.disk.running.Store(true)
	r.raft.Store(started)
	close(r.started)
	return nil
}

// logStart tells what the replica remembers of elections. The simulation holds that against the votes that it has given.
func (r *replica) logStart() {
	// A value that was never stored is 0. Any other error fails the start of Raft.
	term, _ := r.disk.GetUint64([]byte(raftlib.KeyCurrentTerm))
	voteTerm, _ := r.disk.GetUint64([]byte(raftlib.KeyVoteTerm))
	r.log.Debug("replica starts", "term", term, "vote_term", voteTerm, "last_index", r.lastIndexAtStart)
}

// stop stops all: first what takes work, then what the leader does, then Raft, then what serves it, and the log. It
// waits for that up to StopTimeout; the rest then ends by itself, unless it hangs for good.
func (r *replica) stop(helpers *sync.WaitGroup, quit chan struct{}) error {
	r.beginStop()
	r.proposals.setRole(stopped, 0, ErrUnavailable)
	r.leadership.follow()
	var shutdown raft.Future
	if running := r.raft.Load(); running != nil {
		shutdown = running.Shutdown()
	}
	// What Raft still asks of others ends now: they may be stopping too, and two that wait for each other's answers
	// would wait for a call's whole time-out.
	_ = r.transport.Close()
	close(r.disk.quit)
	go func() {
		defer close(r.ended)
		if shutdown != nil {
			_ = shutdown.Error()
		}
		close(quit)
		helpers.Wait()
		r.awaitErasure()
		r.disk.wait()
		if err := r.stores.close(); err != nil {
			r.log.Error("failed to close raft log", "error", err)
		}
	}()
	limit := time.NewTimer(r.c.StopTimeout)
	defer limit.Stop()
	select {
	case <-r.ended:
		return nil
	case <-limit.C:
		_ = r.disk.fail("stop", ErrSlowStop) // a Raft that runs on must not write where the next one reads
		return fmt.Errorf("%w: still running after %v", ErrSlowStop, r.c.StopTimeout)
	}
}

// Ended is closed when nothing of the replica runs any more and its log is closed: before Run returns, but for
// ErrSlowStop. Until then the replica must not be opened again in this process. It never is if Run was not called.
func (r *replica) Ended() <-chan struct{} { return r.ended }

// Close ends Run and waits for it; a replica that was never run it closes. It may be called again.
func (r *replica) Close() error {
	r.mu.Lock()
	cancel, again := r.cancel, r.closed
	r.closed = true
	r.mu.Unlock()
	switch {
	case cancel != nil:
		cancel(context.Canceled)
		<-r.done
		return nil
	case again:
		return nil
	}
	r.beginStop()
	r.proposals.setRole(stopped, 0, ErrUnavailable)
	return errors.Join(r.transport.Close(), r.stores.close())
}
