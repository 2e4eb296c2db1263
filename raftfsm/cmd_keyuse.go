package raftfsm

import logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"

// A leader keeps the per-key rate of a queue in memory. With a rate such as 1/10m that is not enough: each new leader
// would let another delivery through. So the leader also writes a KeyUse into the log for each such delivery.
//
// The last use of a key is a side record (table_kind.go), with the key as its ID. It therefore expires as a
// receipt does, and is part of snapshots and of the state hash. A key that is no hash tag has timers in both halves of
// a split, so both shards keep all uses until they expire.
//
// The rate of a whole queue is recorded in the same way, as the use of a key that is the queue's name, in no queue.

// WholeQueue stands for a key where a use counts for the rate of the queue.
const WholeQueue = ""

// keyUseLevel is the feature level of KeyUse.
const keyUseLevel = 4

func (s *state) keyUsedAt(namespace, queue, key string) int64 {
	use := s.find(keyUseNamespace(namespace, queue), key)
	if !use.found {
		return 0
	}
	useBody := s.table.body(&use.record)
	return useBody.decodedExtra().GetKeyUsedMs()
}

// recordKeyUse replaces the last use of a key.
func (sm *machine) recordKeyUse(m *logv1.KeyUse) Result {
	s := sm.s
	if r := validKey(m.Namespace, m.Key); r != nil {
		return *r
	}
	if m.AtMs <= 0 || len(m.Queue) > MaxQueueBytes {
		return *invalid("key_use", "at %d in a queue of %d bytes; expected an instant and a queue name", m.AtMs, len(m.Queue))
	}
	s.putSideRecord(sideRecord{
		namespace: keyUseNamespace(namespaceOrDefault(m.Namespace), m.Queue),
		id:        m.Key,
		extra:     &logv1.Extra{KeyUsedMs: m.AtMs},
		revision:  s.revise(),
		since:     m.AtMs,
		until:     m.UntilMs,
	})
	return Result{Revision: s.revision}
}
