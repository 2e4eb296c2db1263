package segment

import (
	"context"
	"errors"
	"hash/crc32"
	"runtime"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// batchBytes is how much a commit collects at most; one call alone may be longer.
const batchBytes = 4 << 20

// request is a write that waits. There are as many as there are calls: a few per group.
type request struct {
	group *Group
	// length is that of what is written for it: the entries, or else the records.
	length  int
	entries []*raft.Log
	records []byte
	forget  bool
	// moves is true if the records lie in the oldest segment. They come before all that waits, which may change what
	// they say.
	moves bool
	valid func() error // asked before it is written; nil: it is
	done  func(error)  // called once; it does not wait
}

// largest is the longest records that fit into a batch, and so into a segment: a header and room for a mark are kept.
func (l *Log) largest() int { return l.o.SegmentBytes - 2*sector - batchHeader }

func (l *Log) enqueue(r *request) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failed != nil {
		return l.failed
	}
	at := len(l.waiting)
	if r.moves {
		at = 0
	}
	l.waiting = slices.Insert(l.waiting, at, r)
	signal(l.wake)
	return nil
}

// signal never waits: a signal that is there already says it all.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// take returns the requests of the next batch.
func (l *Log) take() []*request {
	l.mu.Lock()
	defer l.mu.Unlock()
	limit := min(batchBytes, l.largest())
	if left := int(l.left()); len(l.waiting) > 0 && l.waiting[0].length <= left {
		limit = min(limit, left) // fill the segment up
	}
	n, length := 0, 0
	for n < len(l.waiting) && (n == 0 || length+l.waiting[n].length <= limit) {
		length += l.waiting[n].length
		n++
	}
	batch := slices.Clone(l.waiting[:n])
	l.waiting = slices.Delete(l.waiting, 0, n)
	return batch
}

// left is how many bytes of records still fit into the newest segment.
func (l *Log) left() int64 { return l.newest.size - sector - l.at - batchHeader }

// commitAll is the committer.
func (l *Log) commitAll(ctx context.Context) error {
	quiet := time.NewTimer(l.o.QuietAfter)
	defer quiet.Stop()
	marked := true
	for {
		if ctx.Err() != nil {
			return nil
		}
		if len(l.release) > 0 {
			<-l.release
			l.releaseUnneeded()
		}
		if len(l.renewals) > 0 {
			if err := l.renew(ctx, <-l.renewals); err != nil {
				return err
			}
		}
		runtime.Gosched() // others are about to write, too: one flush for all
		batch := l.take()
		if len(batch) == 0 {
			select {
			case <-l.wake:
			case <-l.release:
				l.releaseUnneeded()
			case <-quiet.C:
				if !marked {
					if err := l.mark(); err != nil {
						return err
					}
					marked = true
				}
			case <-ctx.Done():
				return nil
			}
			continue
		}
		batch = stillValid(batch)
		if len(batch) == 0 {
			continue // more may wait behind them
		}
		err := l.commit(ctx, batch)
		for _, r := range batch {
			r.done(err)
		}
		if err == nil {
			err = l.halfWay(ctx)
		}
		if broken := new(WriteError); errors.As(err, &broken) {
			return err
		}
		marked = false
		quiet.Reset(l.o.QuietAfter)
	}
}

// stillValid answers the requests that are not to be written any more, and returns the others.
func stillValid(batch []*request) []*request {
	return slices.DeleteFunc(batch, func(r *request) bool {
		if r.valid == nil {
			return false
		}
		err := r.valid()
		if err != nil {
			r.done(err)
		}
		return err != nil
	})
}

// commit writes one batch. A *WriteError is the end of the log; after any other error nothing was written.
func (l *Log) commit(ctx context.Context, requests []*request) error {
	need := 0
	for _, r := range requests {
		need += r.length
	}
	if int64(need) > l.left() {
		if err := l.rotate(ctx); err != nil {
			return err
		}
	}
	b := l.encode(need, requests)
	if err := l.newest.WriteSync(b, l.at); err != nil {
		return &WriteError{"write", err}
	}
	l.apply(b, requests)
	l.next++
	l.at += int64(len(b))
	l.batches.Add(1)
	l.written.Add(uint64(len(b)))
	return nil
}

// encode makes the batch of need bytes, up to a whole sector.
func (l *Log) encode(need int, requests []*request) []byte {
	whole := sectors(batchHeader + need)
	if cap(l.buffer) < whole || cap(l.buffer) > 2*max(whole, batchBytes) {
		l.buffer = aligned(whole)
	}
	b := l.buffer[:batchHeader]
	for _, r := range requests {
		if r.forget {
			r.group.sequence = 0
		}
		at := len(b)
		b = append(b, r.records...)
		for _, e := range r.entries {
			b = appendEntry(b, r.group.id, e)
		}
		for ; at < len(b); at += lengthOf(b[at:]) {
			r.group.sequence++
			seal(b[at:], r.group.sequence)
		}
	}
	h := batch{length: uint32(need), sequence: l.next, sum: crc32.Checksum(b[batchHeader:], castagnoli)}
	h.put(b, l.newest.seed)
	clear(b[len(b):whole])
	return b[:whole]
}

// apply makes what was flushed visible. The records were made here: they are not checked again.
func (l *Log) apply(b []byte, requests []*request) {
	at := batchHeader
	for _, request := range requests {
		for i, end := 0, at+request.length; at < end; i++ {
			r, place := headerOf(b[at:]), ref{l.newest.number, uint32(l.at) + uint32(at), 0}
			place.length = uint32(r.size())
			request.group.apply(&r, r.body(b[at:]), place)
			if i < len(request.entries) {
				l.cache.put(place, request.entries[i])
			}
			at += r.size()
			l.records.Add(1)
		}
	}
}

// mark says that the last batch was flushed. It is not flushed itself: without it the last batch could be taken for
// torn, as long as it is damaged too.
func (l *Log) mark() error {
	b := aligned(sector)
	h := batch{mark: true, sequence: l.next}
	h.put(b, l.newest.seed)
	if _, err := l.newest.WriteAt(b, l.at); err != nil {
		return &WriteError{"mark", err}
	}
	return nil
}
