package group

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/group/snapstore"
	"github.com/carillon-timers/carillon/shard/pace"
)

const (
	// persistPiece is how much of a snapshot is written at once.
	persistPiece = 128 << 10
	// persistAhead is how much of its rests a snapshot may make up for.
	persistAhead = 50 * time.Millisecond
	// persistHaste is how many times faster than its rate a snapshot is written at most, while the log outgrows its
	// threshold.
	persistHaste = 4
)

// persisting writes a snapshot beside Apply.
type persisting struct {
	Snapshot
	r *replica
	// restored is how many snapshots had been restored when this one was begun.
	restored uint64
}

// Persist implements raft.FSMSnapshot. Raft closes the sink.
func (p *persisting) Persist(sink raft.SnapshotSink) error {
	attached, err := p.attach(sink)
	if err != nil {
		return fmt.Errorf("attach files: %w", err)
	}
	w := newPaced(p.r.alive, sink, p.r.c.SnapshotRate, p.r.snapshots.haste)
	n, err := p.WriteTo(w)
	if err != nil {
		return err
	}
	return p.r.snapshots.recordWritten(n, attached, p.restored)
}

// attach has the snapshot attach its files, if it has any.
func (p *persisting) attach(sink raft.SnapshotSink) (attached attachment, err error) {
	if attacher, ok := p.Snapshot.(Attacher); ok {
		attached.bytes, attached.copied, err = snapstore.Attach(p.r.d.Disk, sink, attacher.Attach)
	}
	return attached, err
}

// paced writes at a bounded rate until the replica stops.
type paced struct {
	w     io.Writer
	stop  <-chan struct{}
	rate  int64          // bytes a second
	haste func() float64 // how many times the rate may be exceeded now
	pacer *pace.Pacer

	wait time.Duration // for what was written
}

// newPaced returns a writer that stops when ctx ends. The snapshot rests after every step, unless it is in haste. To
// yield within the process is not enough: the replicas of a group sort their snapshots at the same instant, and workers
// may share their machines.
func newPaced(ctx context.Context, w io.Writer, rate int64, haste func() float64) *paced {
	pacer := pace.New(ctx, pace.Config{
		Rule:     pace.Every(1, pace.MinRest),
		IsBehind: func() bool { return haste() > 1 },
	})
	return &paced{w: w, stop: ctx.Done(), rate: rate, haste: haste, pacer: pacer}
}

// Rest is called by the snapshot between its steps. A rest counts as a wait for the next bytes.
func (p *paced) Rest() bool {
	before := p.pacer.Rested()
	goOn := p.pacer.Rest()
	p.wait = max(p.wait-(p.pacer.Rested()-before), -persistAhead)
	return goOn
}

func (p *paced) Write(b []byte) (done int, err error) {
	for done < len(b) {
		select {
		case <-time.After(p.wait.Truncate(time.Millisecond)):
			p.wait = min(p.wait, p.wait%time.Millisecond)
		case <-p.stop:
			return done, ErrUnavailable
		}
		n, err := p.w.Write(b[done:min(done+persistPiece, len(b))])
		done += n
		p.wait += time.Duration(float64(n) / (float64(p.rate) * p.haste()) * float64(time.Second))
		if err != nil {
			return done, err
		}
	}
	return done, nil
}
