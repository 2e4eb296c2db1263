package raftfsm

import (
	"cmp"
	"runtime"
	"strings"

	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// skippedPerRead is about how many timers a scan passes in the time that a list by ID takes for one.
const skippedPerRead = 30

// Export reads the timers of a namespace in the order in which they are stored, which needs no random reads of the disk. A
// timer may move in that order at any time, so it reads views of one instant (docs/internals/reads.md). It is for one
// goroutine at a time, and must be closed.
type Export struct {
	f                 *FSM
	namespace, prefix string
	// table is nil once it has been read. slot is the next of its slots.
	table *view
	slot  uint32
	// key is where the reading of onDisk goes on.
	onDisk *farView
	key    []byte
}

// OpenExport begins an export of the timers with a prefix. It returns nil if they are so small a part of the shard that a
// list by ID reads them sooner, or if the replica has stopped.
func (f *FSM) OpenExport(namespace, prefix string) *Export {
	stored := 0
	f.locked(func() { stored = f.s.records() })
	f.needOrder()
	few := min(stored/skippedPerRead+1, MaxScan)
	if !f.listByID(ListQuery{Namespace: namespace, Prefix: prefix, Count: true, ScanLimit: few}).More {
		return nil
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if f.poison != nil {
		return nil
	}
	table := f.s.table.share()
	return &Export{
		f:         f,
		namespace: namespaceOrDefault(namespace),
		prefix:    prefix,
		table:     &table,
		onDisk:    f.viewFar(),
		key:       []byte(recordPrefix),
	}
}

// Selects reports whether the export was opened for a namespace and a prefix.
func (e *Export) Selects(namespace, prefix string) bool {
	return e.namespace == namespaceOrDefault(namespace) && e.prefix == prefix
}

// Next returns the next page, of the size that the query allows. It may be empty, and have another one behind it.
func (e *Export) Next(q ListQuery) (ListPage, error) {
	q.applyLimits()
	page := &exportPage{query: q}
	for e.table != nil && page.hasRoom() {
		e.readTable(page)
	}
	if e.table != nil {
		return ListPage{Timers: page.timers, More: true}, nil
	}
	more, err := e.readStore(page)
	return ListPage{Timers: page.timers, More: more}, err
}

// Close gives the views up.
func (e *Export) Close() {
	e.releaseTable()
	e.onDisk.close()
}

func (e *Export) releaseTable() {
	if e.table == nil {
		return
	}
	e.table = nil
	e.f.locked(func() {
		e.onDisk.s.table.release()
		e.f.viewReader = nil // it may refer to the view
	})
}

// exportPage is a page that is being filled. A timer is first chosen, and later shown together with others, under the lock.
type exportPage struct {
	query                 ListQuery
	looked, chosen, bytes int
	timers                []Status
}

func (p *exportPage) hasRoom() bool {
	return p.chosen < p.query.Limit && p.looked < p.query.ScanLimit && p.bytes < cmp.Or(p.query.Bytes, MaxPageBytes)
}

func (p *exportPage) choose(bytes int) {
	p.chosen++
	p.bytes += bytes
}

// wants reports whether a timer belongs to the export. A timer that a split takes away later still does.
func (e *Export) wants(p *profile, id string) bool {
	return p.fits(e.namespace, "") && strings.HasPrefix(id, e.prefix) && e.onDisk.part.Has(e.namespace, id)
}

// readTable adds up to scanStep timers of the table to a page.
func (e *Export) readTable(page *exportPage) {
	v := e.table
	end := uint32(len(v.pages) * pageSize)
	var slots []uint32
	for ; e.slot < end && len(slots) < scanStep && page.hasRoom(); e.slot++ {
		if v.where(e.slot) == 0 {
			continue
		}
		page.looked++
		r := v.at(e.slot)
		if e.wants(&v.profiles[r.profile], wire.AsText(v.id(&r))) {
			page.choose(v.size(&r))
			slots = append(slots, e.slot)
		}
	}
	e.underLock(func(f *FSM) {
		past := f.readerOf(v)
		for _, slot := range slots {
			in, slot, r := f.newestReader(past, e.onDisk.s, slot)
			page.timers = append(page.timers, in.statusOf(slot, &r))
		}
	})
	if e.slot == end {
		e.releaseTable()
	}
}

// readStore fills a page with timers of the store, and reports whether any are left.
func (e *Export) readStore(page *exportPage) (more bool, err error) {
	var batch view
	var records []record
	flush := func() {
		e.underLock(func(f *FSM) {
			in := f.readerOf(&batch)
			for i := range records {
				page.timers = append(page.timers, in.statusOf(noSlot, &records[i]))
			}
		})
		batch, records = view{}, records[:0]
	}
	err = e.onDisk.scan(e.key, prefixEnd(recordPrefix), func(c *farRecord) bool {
		more = !page.hasRoom()
		if more {
			e.key = appendRecordKey(nil, c.at, c.name)
			return false
		}
		page.looked++
		if e.wants(&c.profile, c.body.id) {
			r := batch.add(c)
			page.choose(batch.size(&r))
			records = append(records, r)
		}
		if page.looked%scanStep == 0 {
			flush()
		}
		return true
	})
	flush()
	return more, err
}

// underLock does one step of a page with mu held, and then lets the timers that are due go first.
func (e *Export) underLock(step func(*FSM)) {
	e.f.locked(func() { step(e.f) })
	runtime.Gosched()
}
