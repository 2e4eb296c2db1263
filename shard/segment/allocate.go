package segment

import (
	"context"
	"crypto/rand"
	"errors"
)

// spare is a file of the right size, filled and flushed, or why there is none.
type spare struct {
	// fresh is true if it was ordered for an erasure, and so is no recycled segment. Set before sharing.
	fresh bool
	made  chan struct{} // closed when the others are set
	file  file
	err   error
}

func (s *spare) isMade() bool {
	select {
	case <-s.made:
		return true
	default:
		return false
	}
}

// order has the next segment made, beside the commits, if it is not yet. Called by the committer.
func (l *Log) order(ctx context.Context) *spare {
	if l.spare == nil {
		return l.orderInPlaceOf(ctx, nil)
	}
	return l.spare
}

// orderInPlaceOf orders a spare, and discards one that has been made, unless that is nil.
func (l *Log) orderInPlaceOf(ctx context.Context, old *spare) *spare {
	s := &spare{fresh: l.erasing.Load(), made: make(chan struct{})}
	l.spare = s
	l.helpers.Go(func() {
		defer close(s.made)
		if old != nil && old.file != nil {
			if err := errors.Join(old.file.Close(), l.fs.Remove(spareFile)); err != nil {
				s.err = &DiskSpaceError{err}
				return
			}
		}
		s.file, s.err = l.makeSpare(ctx, s)
	})
	return s
}

// takeSpare waits for it.
func (l *Log) takeSpare(ctx context.Context) (file, error) {
	s := l.order(ctx)
	<-s.made
	l.spare = nil
	if s.err != nil && ctx.Err() != nil {
		return nil, ErrClosed
	}
	return s.file, s.err
}

// makeSpare recycles a dead segment, or fills a new file. What else is dead is removed.
func (l *Log) makeSpare(ctx context.Context, ordered *spare) (recycled file, err error) {
	for _, s := range l.takeDead() {
		name := segmentName(s.number)
		mayRecycle := !ordered.fresh && recycled == nil && s.size == int64(l.o.SegmentBytes)
		if mayRecycle && l.fs.Rename(name, spareFile) == nil {
			recycled = s.file
		} else {
			l.remove(s)
		}
	}
	if recycled != nil {
		return recycled, nil
	}
	return fill(ctx, l.fs, int64(l.o.SegmentBytes))
}

// remove removes the file of a dead segment.
func (l *Log) remove(s *segmentFile) {
	if err := errors.Join(s.Close(), l.fs.Remove(segmentName(s.number))); err != nil {
		l.o.Logger.Warn("failed to remove unused log segment", "segment", s.number, "error", err)
	}
}

// fill makes the spare file, full of zeros: blocks that were never written would cost a journal commit with each flush.
// It is flushed in pieces, so that the flushes of the log beside it do not wait for all of it. The error is a
// *DiskSpaceError.
func fill(ctx context.Context, fs fileSystem, size int64) (file, error) {
	f, err := fs.Create(spareFile)
	if err != nil {
		return nil, &DiskSpaceError{err}
	}
	zeros := aligned(int(min(fillBytes, size)))
	for at := int64(0); at < size && err == nil; at += int64(len(zeros)) {
		err = f.WriteSync(zeros[:min(int64(len(zeros)), size-at)], at)
		if err == nil {
			err = ctx.Err()
		}
	}
	if err != nil {
		return nil, &DiskSpaceError{errors.Join(err, f.Close(), fs.Remove(spareFile))}
	}
	return f, nil
}

// adopt makes the spare file segment number, on the disk.
func adopt(fs fileSystem, f file, number uint32, first uint64, size int64) (*segmentFile, error) {
	s := &segmentFile{file: f, number: number, size: size, first: first}
	var salt [16]byte
	if _, err := rand.Read(salt[:]); err != nil {
		return nil, err
	}
	if err := f.WriteSync(s.header(salt), 0); err != nil {
		return nil, err
	}
	if err := fs.Rename(spareFile, segmentName(number)); err != nil {
		return nil, err
	}
	return s, fs.SyncDir()
}

// rotate goes on in a new segment. With a *DiskSpaceError or ErrClosed nothing has changed.
func (l *Log) rotate(ctx context.Context) error {
	early := l.spare != nil
	fresh := l.order(ctx).fresh
	f, err := l.takeSpare(ctx)
	if early && errors.As(err, new(*DiskSpaceError)) {
		fresh = l.order(ctx).fresh
		f, err = l.takeSpare(ctx) // what failed a while ago may do now
	}
	if err != nil {
		return err
	}
	s, err := adopt(l.fs, f, l.newest.number+1, l.next, int64(l.o.SegmentBytes))
	if err != nil {
		return &WriteError{"begin a segment", errors.Join(err, f.Close())}
	}
	l.mu.Lock()
	l.segments = append(l.segments, s)
	l.mu.Unlock()
	l.newest, l.newestIsFresh, l.at = s, fresh, sector
	return l.advance()
}

// halfWay orders the next segment when the newest is half full, and gives old ones free before.
func (l *Log) halfWay(ctx context.Context) error {
	if l.spare != nil || l.at < l.newest.size/2 {
		return nil
	}
	if l.unneeded() > 0 {
		if err := l.advance(); err != nil {
			return err
		}
	}
	l.order(ctx)
	return nil
}

// unneeded is how many segments, from the oldest on, have no record that is needed.
func (l *Log) unneeded() int {
	for i, s := range l.segments {
		if s == l.newest || s.live.Load() > 0 || s.number == l.pinned.Load() {
			return i
		}
	}
	return 0
}

// advance writes which segments there are from now on, and gives the others free.
func (l *Log) advance() error {
	n := l.unneeded()
	if err := (manifest{l.segments[n].number, l.newest.number}).write(l.fs); err != nil {
		return &WriteError{"write the manifest", err}
	}
	l.mu.Lock()
	l.dead = append(l.dead, l.segments[:n]...)
	l.segments = l.segments[n:]
	l.mu.Unlock()
	signal(l.turned)
	return nil
}
