package segment

import "context"

// Left to itself the log is up to twice as long as what is needed of it, plus the slack, and gives segments back to the
// file system only while it is written. Reclaim is for a disk that cannot afford that.

// Reclaim has the log give back the space that it does not need. It does not wait, and is to be called again for as
// long as space is short.
func (l *Log) Reclaim() { signal(l.short) }

// EntryBytes is how much of the log an entry takes; raft.ErrLogNotFound if there is no such entry.
func (g *Group) EntryBytes(i uint64) (int, error) {
	at, err := g.find(i)
	return int(at.length), err
}

// wasteful reports whether segments of a length are worth cleaning when space is short.
func (l *Log) wasteful(length, live int64) bool {
	return length > live+live/4+int64(l.o.SegmentBytes)
}

// reclaim is the cleaner's part: it empties old segments, and removes each before it goes on, since moving takes space.
func (l *Log) reclaim(ctx context.Context) error {
	for range l.table() {
		if err := l.removeUnneeded(ctx); err != nil {
			return err
		}
		oldest := l.oldestIf(l.wasteful)
		if oldest == nil {
			break
		}
		if err := l.moveAll(oldest); err != nil {
			return err
		}
	}
	return nil
}

// removeUnneeded removes the files of the oldest segments of which nothing is needed.
func (l *Log) removeUnneeded(ctx context.Context) error {
	signal(l.release)
	select {
	case <-l.released:
	case <-ctx.Done():
		return ErrClosed
	}
	for _, s := range l.takeDead() {
		l.remove(s)
	}
	return nil
}

// releaseUnneeded is the committer's part: it takes the segments out of the log of which nothing is needed. The cleaner
// removes their files, which may take long.
func (l *Log) releaseUnneeded() {
	if l.unneeded() > 0 {
		// On a full disk the manifest may not be written. Either version of it is true as long as no segment is
		// removed.
		if err := l.advance(); err != nil {
			l.o.Logger.Warn("failed to release unused log segments", "error", err)
		}
	}
	signal(l.released)
}

// takeDead returns the segments that are out of the log; their files are the caller's.
func (l *Log) takeDead() []*segmentFile {
	l.mu.Lock()
	defer l.mu.Unlock()
	dead := l.dead
	l.dead = nil
	return dead
}
