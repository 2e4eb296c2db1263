package segment

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
)

// Open opens the log in a directory, or makes one there. One process may have it open; the caller sees to that. Damage
// that may concern any group is a *DamagedError; what concerns some groups is theirs to tell (Group.Err).
func Open(dir string, o Options) (*Log, error) {
	if err := o.fill(); err != nil {
		return nil, err
	}
	if o.fs == nil {
		fs, err := openDir(o.Disk, dir)
		if err != nil {
			return nil, fmt.Errorf("open the segment log: %w", err)
		}
		o.fs = fs
	}
	l := &Log{
		o:        o,
		fs:       o.fs,
		cache:    newCache(o.CacheBytes),
		next:     1,
		groups:   map[uint32]*Group{},
		wake:     make(chan struct{}, 1),
		turned:   make(chan struct{}, 1),
		short:    make(chan struct{}, 1),
		release:  make(chan struct{}, 1),
		released: make(chan struct{}, 1),
		erasures: make(chan chan error),
		renewals: make(chan renewal, 1),
	}
	if err := l.open(); err != nil {
		for _, s := range l.segments {
			err = errors.Join(err, s.Close())
		}
		return nil, fmt.Errorf("open the segment log in %s: %w", dir, err)
	}
	signal(l.turned)
	return l, nil
}

func (l *Log) open() error {
	names, err := l.fs.List()
	if err != nil {
		return err
	}
	var m manifest
	if slices.Contains(names, ManifestFile) {
		m, err = readManifest(l.fs)
		if err != nil {
			return err
		}
	}
	if err := l.tidy(names, m); err != nil {
		return err
	}
	if m.newest == 0 {
		return l.create()
	}
	for number := m.oldest; number <= m.newest; number++ {
		s, err := openSegment(l.fs, number)
		if err != nil {
			return err
		}
		l.segments = append(l.segments, s)
		l.newest = s
	}
	return l.scan()
}

// tidy removes what a crash has left over. A segment that the manifest does not know was begun and never used.
func (l *Log) tidy(names []string, m manifest) error {
	for _, name := range names {
		number, isSegment := segmentNumber(name)
		switch {
		case name == freshFile || name == spareFile:
		case !isSegment || number >= m.oldest && number <= m.newest:
			continue
		case number < m.oldest:
		case number == m.newest+1:
			if err := unused(l.fs, number); err != nil {
				return err
			}
		default:
			return &DamagedError{name, fmt.Errorf("the manifest knows segments %d to %d", m.oldest, m.newest)}
		}
		if err := l.fs.Remove(name); err != nil {
			return fmt.Errorf("remove %s: %w", name, err)
		}
	}
	return nil
}

// unused makes sure that a segment has no batch.
func unused(fs fileSystem, number uint32) error {
	s, err := openSegment(fs, number)
	if err != nil {
		return err
	}
	w := window{f: s, size: s.size}
	_, _, found, err := s.search(&w, sector, 0)
	if err == nil && found {
		err = &DamagedError{segmentName(number), errors.New("it holds batches, and the manifest does not know it")}
	}
	return errors.Join(err, s.Close())
}

// create makes the first segment, and then the manifest.
func (l *Log) create() error {
	f, err := fill(context.Background(), l.fs, int64(l.o.SegmentBytes))
	if err != nil {
		return err
	}
	s, err := adopt(l.fs, f, 1, 1, int64(l.o.SegmentBytes))
	if err != nil {
		return errors.Join(err, f.Close())
	}
	l.segments, l.newest, l.at = []*segmentFile{s}, s, sector
	return manifest{1, 1}.write(l.fs)
}

// scan reads all segments and brings the index up to date.
func (l *Log) scan() error {
	o := opening{l: l, next: l.segments[0].first}
	for i, s := range l.segments {
		until := uint64(0)
		if s != l.newest {
			until = l.segments[i+1].first
		}
		if err := o.segment(s, until); err != nil {
			return err
		}
	}
	for _, g := range l.groups {
		if g.suspect && g.lost == nil {
			g.lost = &LostError{g.id, errUnproven}
		}
		if g.lost != nil {
			l.o.Logger.Error("raft group lost to segment log damage", "group", g.id, "error", g.lost)
		}
	}
	l.next, l.at = o.next, o.at
	return l.rewriteLast(o.last)
}

// rewriteLast makes sure that what was read is on the disk: after a flush that failed, the kernel shows pages that are
// not. Only the last batch can be such; it is written again. Then it is marked, which also takes away the head of a
// batch that was torn.
func (l *Log) rewriteLast(last int64) error {
	if last > 0 {
		b := aligned(int(last))
		if _, err := l.newest.ReadAt(b, l.at-last); err != nil {
			return l.newest.unreadable(err)
		}
		if err := l.newest.WriteSync(b, l.at-last); err != nil {
			return err
		}
	}
	if err := l.mark(); err != nil {
		return err
	}
	return l.newest.Sync()
}

// opening is the state of a scan.
type opening struct {
	l *Log
	// next is the sequence of the next batch, at where it lies.
	next uint64
	at   int64
	// last is the span of the batch before at; 0 if none is there, or not whole.
	last int64
}

// segment reads the batches of a segment up to the one before until, or, in the newest (0), as far as they go.
func (o *opening) segment(s *segmentFile, until uint64) error {
	w := &window{f: s, size: s.size}
	o.at, o.last = sector, 0
	if s.first != o.next {
		return &DamagedError{segmentName(s.number), fmt.Errorf("it begins with batch %d, not %d", s.first, o.next)}
	}
	for until == 0 || o.next < until {
		h, records, whole, err := s.batch(w, o.at, o.next)
		if err != nil {
			return err
		}
		if whole {
			if !o.records(s, records) {
				return &DamagedError{segmentName(s.number), fmt.Errorf("batch %d has a broken record", o.next)}
			}
			o.last = h.span()
			o.next++
			o.at += h.span()
			continue
		}
		at, later, found, err := s.search(w, o.at, o.next)
		if err != nil {
			return err
		}
		if !found && until == 0 {
			return nil // the end, or a batch that was torn by a crash: it was not answered
		}
		if !found {
			at, later.sequence = -1, until
		}
		o.damage(s, w, at, later.sequence)
		if !found {
			o.next = until
			return nil
		}
		o.at, o.next, o.last = at, later.sequence, 0
	}
	return nil
}

// damage notes that what lies at o.at was flushed once and is not there as it was written. What comes next lies at a
// place (-1: in the next segment) and has a sequence. If that is the next batch, and all headers of the broken one are
// whole, then those are lost who have a broken record in it; else each group is, but for those whose later records
// prove that they lack none.
func (o *opening) damage(s *segmentFile, w *window, at int64, sequence uint64) {
	l := o.l
	l.o.Logger.Error("segment log damaged", "segment", s.number, "offset", o.at, "batch", o.next)
	l.damaged = true
	l.pinned.CompareAndSwap(0, s.number)
	h, records, _, err := s.batch(w, o.at, o.next)
	exact := err == nil && records != nil && o.records(s, records)
	if exact && sequence == o.next+1 && (at == o.at+h.span() || at < 0) {
		return
	}
	l.unproven = true
	for _, g := range l.groups {
		g.suspect = true
	}
}

// records takes over the records of a batch that lies at o.at. A group is lost if one of its is broken. False if it is
// not known of each whose it is.
func (o *opening) records(s *segmentFile, payload []byte) bool {
	for at := 0; at < len(payload); {
		r, body, err := readRecord(payload[at:])
		switch {
		case err == nil:
			o.record(&r, body, ref{s.number, uint32(o.at) + batchHeader + uint32(at), uint32(r.size())})
		case errors.Is(err, errBody):
			g := o.group(r.group)
			g.lost = &LostError{g.id, fmt.Errorf("batch %d: %w", o.next, err)}
		default:
			return false
		}
		at += r.size()
	}
	return true
}

func (o *opening) group(id uint32) *Group {
	g := o.l.groups[id]
	if g == nil {
		g = newGroup(o.l, id)
		o.l.groups[id] = g
	}
	return g
}

// record takes over one record, if its group has all before.
func (o *opening) record(r *record, body []byte, at ref) {
	g := o.group(r.group)
	switch {
	case r.kind == kindForget:
	case !g.seen && (!o.l.unproven || r.sequence == 1):
	case !g.seen:
		g.lost = &LostError{g.id, errUnproven}
	case r.sequence != g.sequence+1 && g.lost == nil:
		g.lost = &LostError{g.id, fmt.Errorf("%w: %d to %d", errGap, g.sequence+1, r.sequence-1)}
		o.l.damaged = true
		o.l.pinned.CompareAndSwap(0, at.segment)
	}
	g.seen, g.suspect, g.sequence = true, false, r.sequence
	if g.lost == nil || r.kind == kindForget {
		g.apply(r, body, at)
	}
}

// batch reads the batch with a sequence at a place. Its records are nil if its header is not there, and not whole if
// they are not as they were written.
func (s *segmentFile) batch(w *window, at int64, sequence uint64) (h batch, records []byte, whole bool, err error) {
	if at+sector > s.size {
		return h, nil, false, nil
	}
	b, err := w.read(at, batchHeader)
	if err != nil {
		return h, nil, false, s.unreadable(err)
	}
	var ok bool
	h, ok = readBatch(b, s.seed, s.first)
	if !ok || h.mark || h.sequence != sequence || at+h.span() > s.size-sector {
		return h, nil, false, nil
	}
	records, err = w.read(at+batchHeader, int(h.length))
	if err != nil {
		return h, nil, false, s.unreadable(err)
	}
	return h, records, crc32.Checksum(records, castagnoli) == h.sum, nil
}

// search looks from a place on for a header of a batch or a mark with a greater sequence. Where it is found, all before
// it was flushed once.
func (s *segmentFile) search(w *window, at int64, sequence uint64) (int64, batch, bool, error) {
	for ; at+sector <= s.size; at += sector {
		b, err := w.read(at, batchHeader)
		if err != nil {
			return 0, batch{}, false, s.unreadable(err)
		}
		if h, ok := readBatch(b, s.seed, s.first); ok && h.sequence > sequence {
			return at, h, true, nil
		}
	}
	return 0, batch{}, false, nil
}

func (s *segmentFile) unreadable(err error) error {
	return &DamagedError{segmentName(s.number), fmt.Errorf("read: %w", err)}
}
