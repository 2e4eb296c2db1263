package group

import (
	"fmt"
	"io"
	"runtime"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/group/snapstore"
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
	w := &paced{w: sink, stop: p.r.stopping, rate: p.r.c.SnapshotRate, haste: p.r.snapshots.haste}
	n, err := p.WriteTo(w)
	if err != nil {
		return err
	}
	return p.r.snapshots.wrote(n, attached, p.restored)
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

	wait time.Duration // for what was written
}

// Rest gives the processor up for a moment, which counts as a wait for the next bytes. To yield within the process is
// not enough: the replicas of a group sort their snapshots at the same instant, and workers may share their machines.
func (p *paced) Rest() {
	if p.haste() > 1 {
		runtime.Gosched()
		return
	}
	select {
	case <-time.After(time.Millisecond):
		p.wait = max(p.wait-time.Millisecond, -persistAhead)
	case <-p.stop:
	}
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
