package metadata

import (
	"context"
	"io"
	"sync"

	"github.com/hashicorp/raft"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard/group"
)

// raftGroup is a Raft group whose commands are entries of the metadata, and whose results are their refusals.
type raftGroup = group.Group[*logv1.DirectoryEntry, error]

// machine is the state machine of the metadata group (group.Machine). It outlives a replica that is reopened.
type machine struct {
	self  string     // the node's ID; set before sharing
	group *raftGroup // set before the group runs

	mu sync.Mutex
	// applied is the state of the log so far, and newest the newest state ever seen. They differ while a reopened replica
	// reads its log again. Both are guarded by mu.
	applied, newest *State
	stateChanged    chan struct{} // guarded by mu; closed and replaced when newest changes
	leading         bool          // guarded by mu
	roleChanged     chan struct{} // guarded by mu; closed and replaced when leading changes
}

func newMachine(self string) *machine {
	return &machine{
		self:         self,
		applied:      &State{},
		newest:       &State{},
		stateChanged: make(chan struct{}),
		roleChanged:  make(chan struct{}),
	}
}

// attach says that a group is about to apply its log from the start, or from a snapshot.
func (m *machine) attach(g *raftGroup) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.applied = &State{}
	m.group = g
}

// setState is called with mu held.
func (m *machine) setState(state *State) {
	m.applied = state
	if state.Version >= m.newest.Version {
		m.newest = state
		close(m.stateChanged)
		m.stateChanged = make(chan struct{})
	}
}

func (m *machine) watch() (*State, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.newest, m.stateChanged
}

// Measure implements group.Machine.
func (*machine) Measure(entries []*logv1.DirectoryEntry, sizes []int) (adds int, only bool, err error) {
	for i, e := range entries {
		sizes[i] = e.SizeVT()
	}
	return 0, false, nil
}

// Form implements group.Machine. The format of an entry has no field for the tag that leads its result back to the
// proposer, so the tag travels in the extensions of the Raft log.
func (m *machine) Form(e *group.Entry[*logv1.DirectoryEntry, error]) (data, extensions []byte) {
	var entry *logv1.DirectoryEntry
	if e.First {
		// A new leader must commit an entry that changes nothing. Every version refuses a member without a disk.
		entry = putMemberEntry(&logv1.DirectoryMember{NodeId: m.self})
	} else {
		entry = e.Commands[0]
	}
	body, err := entry.MarshalVT()
	if err != nil {
		e.Refuse(func(int) *error { return &err })
		return nil, nil
	}
	state, _ := m.watch()
	level := max(state.Level, entry.GetCreate().GetLevel(), entry.GetSetLevel().GetLevel())
	return seal(envelopeEntry, level, body), e.Tag()
}

// Apply implements group.State. An error stops the replica.
func (m *machine) Apply(l *raft.Log) error {
	refusal, err := m.apply(l.Data)
	if err != nil {
		return err
	}
	m.group.Applied(l, group.TaggedOutcome(l.Extensions, refusal))
	return nil
}

// apply returns the refusal of an entry, or why the log cannot be read any further.
func (m *machine) apply(data []byte) (refusal, fatal error) {
	entry, err := DecodeEntry(data)
	if err != nil {
		return nil, err
	}
	if entry.HasUnknown() {
		return nil, ErrNewer
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	next, refusal, fatal := m.applied.apply(entry)
	if fatal == nil && next != m.applied {
		m.setState(next)
	}
	return refusal, fatal
}

// Snapshot implements group.State. A State never changes, so it is its own snapshot.
func (m *machine) Snapshot() (group.Snapshot, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.applied, nil
}

// Restore implements group.State. The index is 0, because a State does not know which entry it ends with.
func (m *machine) Restore(r io.Reader) (index uint64, err error) {
	stored, err := ReadSnapshot(r)
	if err != nil {
		return 0, err
	}
	if stored.HasUnknown() {
		return 0, ErrNewer
	}
	state := StateFromProto(stored)
	if state.Formed() {
		if err := state.check(); err != nil {
			return 0, err
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.setState(state)
	return 0, nil
}

// Lead implements group.State. It starts the tasks of Store.RunAsLeader.
func (m *machine) Lead(uint64) { m.setLeading(true) }

// Follow implements group.State. It ends the tasks of Store.RunAsLeader.
func (m *machine) Follow() { m.setLeading(false) }

func (m *machine) setLeading(leading bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.leading != leading {
		m.leading = leading
		close(m.roleChanged)
		m.roleChanged = make(chan struct{})
	}
}

func (m *machine) watchRole() (leading bool, changed <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.leading, m.roleChanged
}

// The rest of group.Machine is about timers, of which the metadata has none.

func (*machine) CheckCapacity(int) error                    { return nil }
func (*machine) Lost([]*logv1.DirectoryEntry)               {}
func (*machine) Behind() bool                               { return false }
func (*machine) Pause(uint64, string) func(context.Context) { return nil }
func (*machine) Resume()                                    {}
