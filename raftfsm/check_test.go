package raftfsm

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/carillon-timers/carillon/raftfsm/internal/inflight"
)

// Check verifies every invariant of the state and of the notes beside it, and says what is wrong.
func (f *FSM) Check() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.s.check(); err != nil {
		return fmt.Errorf("shard %d at index %d: %w", f.o.Shard, f.s.index, err)
	}
	if err := f.checkReadIndexes(); err != nil {
		return fmt.Errorf("shard %d at index %d: indexes of readers: %w", f.o.Shard, f.s.index, err)
	}
	if err := f.leader.check(f.s); err != nil {
		return fmt.Errorf("shard %d at index %d: leader's flags: %w", f.o.Shard, f.s.index, err)
	}
	return nil
}

func (s *state) check() error {
	if err := s.table.check(); err != nil {
		return err
	}
	if s.finished.Over() || s.requests.Over() {
		return fmt.Errorf("%d finished timers or %d requests are beyond their limit", s.finished.Len(), s.requests.Len())
	}
	if n := s.table.count(); s.byKey.Len() != n {
		return fmt.Errorf("%d records, %d in the index", n, s.byKey.Len())
	}
	if s.byFinished.Len() != s.finished.Len() || s.byRequest.Len() != s.requests.Len() {
		return fmt.Errorf("%d finished and %d requests, %d and %d in the indexes", s.finished.Len(), s.requests.Len(),
			s.byFinished.Len(), s.byRequest.Len())
	}
	if err := s.checkFar(); err != nil {
		return err
	}
	sum := s.far.sum
	for _, part := range []func(*uint64) error{s.checkRecords, s.checkFinished, s.checkRequests, s.checkEpochs} {
		if err := part(&sum); err != nil {
			return err
		}
	}
	if sum != s.sum {
		return fmt.Errorf("state sum is %016x, its parts give %016x", s.sum, sum)
	}
	if err := s.order.check(); err != nil {
		return fmt.Errorf("order: %w", err)
	}
	return s.checkHealth()
}

func (s *state) checkRecords(sum *uint64) error {
	accepted, payloads, paused, dead := map[uint64]bool{}, int64(0), 0, 0
	for slot := range s.table.length {
		r := s.table.at(slot)
		if r.where == 0 {
			continue
		}
		namespace, c := s.table.namespace(&r), s.table.body(&r)
		t := s.findInTable(namespace, c.id)
		if !t.found || t.slot != slot {
			return fmt.Errorf("slot %d (%s/%s) is not what its key finds", slot, namespace, c.id)
		}
		if _, ok := s.findFinished(&t); ok {
			return fmt.Errorf("%s/%s is pending and finished", namespace, c.id)
		}
		if r.accepted == 0 || r.accepted > s.accepted || accepted[r.accepted] {
			return fmt.Errorf("%s/%s has place %d of %d, or it is taken", namespace, c.id, r.accepted, s.accepted)
		}
		if r.revision == 0 || r.revision > s.revision || s.level == 0 && c.created > s.clock {
			return fmt.Errorf("%s/%s of revision %d, created %d, is younger than revision %d, clock %d",
				namespace, c.id, r.revision, c.created, s.revision, s.clock)
		}
		if err := s.checkExtra(namespace, &r, &c); err != nil {
			return fmt.Errorf("%s/%s: %w", namespace, c.id, err)
		}
		switch p := &s.table.profiles[r.profile]; {
		case p.isDeadLetter():
			dead++
		case p.isSideRecord():
		case p.parked:
			paused++
		}
		accepted[r.accepted] = true
		payloads += int64(len(c.payload))
		*sum += s.recordSum(&r, &c)
	}
	for key, counts := range s.far.queues {
		payloads += counts.payloadBytes
		switch kindOf(key.namespace) {
		case deadLetterRecord:
			dead += int(counts.timers)
		case timerRecord:
			paused += int(counts.paused)
		}
	}
	if payloads != s.payloads || paused != s.paused || dead != s.dead {
		return fmt.Errorf("payloads of %d bytes, %d paused, %d dead, counted %d, %d, %d", payloads, paused, dead, s.payloads, s.paused, s.dead)
	}
	return s.checkLoad()
}

// checkExtra verifies that the profile says what the blob does, and that the parts of an Extra fit together.
func (s *state) checkExtra(namespace string, r *record, c *body) error {
	p, x := &s.table.profiles[r.profile], c.decodedExtra()
	want := *p
	want.mark(x)
	header := Header{
		Expiry:        x.GetExpiryMs(),
		AtMostOnce:    x.GetAtMostOnce(),
		Priority:      uint8(x.GetPriority()),
		Recurs:        x.GetRepeat() != nil,
		Retained:      x.GetRetention() != nil,
		Spawns:        x.GetRepeat().GetOverlap() == overlapAllow,
		Fired:         x.GetRepeat().GetFired() > 0,
		local:         x.GetLocal() != nil,
		slack:         x.GetTouched().GetSlackMs(),
		tokenRevision: x.GetTokenRevision(),
		lateLimit:     x.GetLateLimitMs(),
		follows:       len(x.GetFollows()) > 0,
	}
	switch {
	case want != *p:
		return fmt.Errorf("its profile says extra %v, parked %v, its blob %v, %v", p.extra, p.parked, want.extra, want.parked)
	case !bytes.Equal(encodeExtra(x), c.extra):
		return errors.New("its extra part is not in the one form")
	case kindOfExtra(x) != p.kind():
		return fmt.Errorf("it is of kind %d, and lies among those of kind %d", kindOfExtra(x), p.kind())
	case x.GetTokenRevision() >= r.revision || p.parked && (header.slack != 0 || header.tokenRevision != 0):
		return errors.New("it has a slack or a token revision that is not of this revision")
	case decodeHeader(c.extra) != header:
		return errors.New("its header tells something else")
	case (x.GetWebhook() != "") != IsWebhookQueue(p.queue):
		return fmt.Errorf("its queue is %q, its webhook %q", p.queue, x.GetWebhook())
	case !x.GetPaused() && (x.GetFrozen() || x.GetOutRevision() != 0 || x.GetPausedMs() != 0) || !x.GetFrozen() && x.GetLeftMs() != 0:
		return errors.New("it is not paused, or not frozen, and has what only such timers have")
	case x.GetOutRevision() > r.revision || len(x.GetFailures()) > maxFailures:
		return errors.New("a delivery that is out is younger than its pause, or too many failures are kept")
	}
	if rep := x.GetRepeat(); rep != nil {
		if refused := validRule(string(s.table.id(r)), rep); refused != nil {
			return errors.New(refused.Detail)
		}
		if rep.MaxCount > 0 && rep.Fired >= rep.MaxCount {
			return fmt.Errorf("it has fired %d of %d times", rep.Fired, rep.MaxCount)
		}
	}
	return nil
}

// checkLoad verifies the counts by the second, if there are any.
func (s *state) checkLoad() error {
	if s.load != nil && !s.load.Equal(s.countLoad()) {
		return errors.New("the counts by the second are not those of the table")
	}
	return nil
}

func (s *state) checkEpochs(sum *uint64) error {
	for i := range s.epochs {
		r := &s.epochs[i]
		if r.Epoch > s.epoch || r.Begun > s.clock || i > 0 && s.epochs[i-1].Epoch >= r.Epoch || i >= maxEpochs {
			return fmt.Errorf("start %d of %d is of epoch %d, begun %d; it is %d, clock %d", i, len(s.epochs), r.Epoch, r.Begun, s.epoch, s.clock)
		}
		*sum += s.epochSum(r)
	}
	return nil
}

func (s *state) checkFinished(sum *uint64) error {
	at := int64(-1 << 63)
	return s.finished.Each(func(seq uint64, item []byte) error {
		it := finishedOf(item)
		t := s.findInTable(it.namespace, it.id)
		if got, ok := s.findFinished(&t); !ok || got != seq {
			return fmt.Errorf("finished %d (%s/%s) is not what its key finds: %d", seq, it.namespace, it.id, got)
		}
		if it.at < at || it.at > s.clock {
			return fmt.Errorf("finished %d (%s/%s) ended at %d, after one of %d, clock %d", seq, it.namespace, it.id, it.at, at, s.clock)
		}
		at = it.at
		*sum += s.finishedSum(seq, &it)
		return nil
	})
}

func (s *state) checkRequests(sum *uint64) error {
	at := int64(-1 << 63)
	return s.requests.Each(func(seq uint64, item []byte) error {
		it := requestOf(item)
		place := it.key.place()
		ref, cell, ok := s.byRequest.First(place)
		for ok && ref != uint32(seq) {
			ref, cell, ok = s.byRequest.Next(place, cell)
		}
		if !ok || s.requests.Sequence(ref) != seq {
			return fmt.Errorf("request %d is not in the index", seq)
		}
		if it.at < at || it.at > s.clock {
			return fmt.Errorf("request %d is of %d, after one of %d, clock %d", seq, it.at, at, s.clock)
		}
		at = it.at
		*sum += s.requestSum(seq, &it)
		return nil
	})
}

func (l *leader) check(s *state) error {
	held := 0
	var err error
	l.flags.Each(func(slot uint32, n inflight.Flags) {
		if s.table.where(slot) == 0 {
			err = fmt.Errorf("slot %d is free and has flags", slot)
		}
		held += int(n & inflight.LockCount)
	})
	if err != nil {
		return err
	}
	for key, n := range l.absentLocks {
		if t := s.findInTable(key.namespace, key.id); t.found || n == 0 {
			return fmt.Errorf("%s/%s has %d locks apart from its slot", key.namespace, key.id, n)
		}
		held += int(n)
	}
	if open := l.locks.Open(); held != open {
		return fmt.Errorf("%d locks on timers, %d open", held, open)
	}
	return nil
}
