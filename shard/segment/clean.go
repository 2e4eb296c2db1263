package segment

import (
	"context"
	"errors"
	"fmt"
)

// clean is the cleaner: when the log is much longer than what is needed of it, it moves what is needed of the oldest
// segment to the newest, a slice with each commit, until nothing is.
func (l *Log) clean(ctx context.Context) {
	for {
		select {
		case <-l.turned:
		case <-l.short:
			if err := l.reclaim(ctx); err != nil && !errors.Is(err, ErrClosed) {
				l.o.Logger.Warn("failed to reclaim segment log space", "error", err)
			}
		case answer := <-l.erasures:
			answer <- l.erase(ctx)
		case <-ctx.Done():
			return
		}
		var err error
		for oldest := l.tooOld(); oldest != nil && err == nil && ctx.Err() == nil; oldest = l.tooOld() {
			err = l.moveAll(oldest)
			if err != nil && !errors.Is(err, ErrClosed) {
				l.o.Logger.Warn("failed to clean the oldest log segment", "segment", oldest.number, "error", err)
			}
		}
	}
}

// tooOld is the oldest segment that is needed, if the log from there on is longer than twice what is needed and the
// slack.
func (l *Log) tooOld() *segmentFile {
	return l.oldestIf(func(length, live int64) bool {
		return length > 2*live+int64(l.o.Slack)*int64(l.o.SegmentBytes)
	})
}

// oldestIf is the oldest segment that is needed, if the log from there on is too long for the bytes that are needed.
func (l *Log) oldestIf(tooLong func(length, live int64) bool) *segmentFile {
	if l.pinned.Load() != 0 {
		return nil
	}
	var oldest *segmentFile
	var length, live int64
	table := l.table()
	for i, s := range table {
		if oldest == nil && s.live.Load() > 0 && i < len(table)-1 {
			oldest = s
		}
		if oldest != nil {
			length += s.size
		}
		live += s.bytes.Load()
	}
	if !tooLong(length, live) {
		return nil
	}
	return oldest
}

// moveAll moves what each group needs of a segment.
func (l *Log) moveAll(from *segmentFile) error {
	for _, g := range l.allGroups() {
		for {
			moves := g.neededOf(from.number, min(l.o.MoveBytes, l.largest()))
			if len(moves) == 0 {
				break
			}
			if err := g.move(moves); err != nil && !errors.Is(err, errMoved) {
				return err
			}
		}
	}
	return nil
}

// move is a record on its way from the oldest segment to the newest.
type move struct {
	key   string // of a value; empty for an entry
	index uint64
	at    ref
}

// move writes the records again, unless one of them has changed meanwhile (errMoved).
func (g *Group) move(moves []move) error {
	r := &request{group: g, moves: true}
	for _, m := range moves {
		raw, err := g.l.read(m.at)
		if errors.Is(err, errMoved) {
			return err
		}
		if err == nil {
			_, _, err = readRecord(raw)
		}
		if err != nil {
			// The record stays where it is: damage is not to be forgotten.
			g.l.pinned.CompareAndSwap(0, m.at.segment)
			return fmt.Errorf("group %d: %w", g.id, err)
		}
		r.records = append(r.records, raw...)
	}
	r.length = len(r.records)
	r.valid = func() error {
		for _, m := range moves {
			if !g.holds(m) {
				return errMoved
			}
		}
		g.l.moved.Add(uint64(len(moves)))
		return nil
	}
	return g.write(r)
}

// holds reports whether the record at a place is still the one that counts.
func (g *Group) holds(m move) bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	if m.key != "" {
		return g.keys[m.key].at == m.at
	}
	at, ok := g.index.get(m.index)
	return ok && at == m.at
}

// neededOf lists records of a segment that the group needs, up to a length, but at least one if there is any.
func (g *Group) neededOf(segment uint32, length int) (moves []move) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	if g.lost != nil {
		return nil
	}
	add := func(m move) bool {
		length -= int(m.at.length)
		if length >= 0 || len(moves) == 0 {
			moves = append(moves, m)
		}
		return length > 0
	}
	for key, v := range g.keys {
		if v.at.segment == segment && !add(move{key: key, at: v.at}) {
			return moves
		}
	}
	for _, run := range g.index.runs {
		for i, at := range run.refs {
			if at.segment == segment && !add(move{index: run.first + uint64(i), at: at}) {
				return moves
			}
		}
	}
	return moves
}
