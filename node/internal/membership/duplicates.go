package membership

import (
	"context"
	"fmt"
	"time"

	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
)

// A second process may be started under a member's ID by mistake, with an empty data directory. It is refused while the
// member runs, but a supervisor keeps starting it. During the member's next restart it looks just like the member with
// a new disk, and would lock the real one out. So each member remembers the IDs under which two processes ran at once,
// and the leader then waits much longer before it gives the place to a process at another address.

const (
	checkDuplicatesEvery = 500 * time.Millisecond
	// otherDiskPatience is how long a process with the same ID and another disk may just be one that has died.
	otherDiskPatience = 4 * time.Second
	// twinPatience is how long a node that has started tolerates an earlier process under its ID. Its own previous run is
	// seen for about a second.
	twinPatience = 10 * time.Second
	// duplicateOverlap is how long both processes must have run. One that has just died is heard for less than that.
	duplicateOverlap = 2 * time.Second
	// duplicatePatience replaces otherDiskPatience for an ID that had a duplicate within duplicateMemory.
	duplicatePatience = 5 * time.Minute
	duplicateMemory   = 24 * time.Hour
	// duplicateIsRecent is how long a duplicate counts as a problem, and is not logged again.
	duplicateIsRecent = time.Minute
)

// duplicate is the last process that was seen beside a member.
type duplicate struct {
	peerAddr string
	seenAt   time.Time
}

// watchDuplicates notes the duplicates of all members. It fails if this process is the one too many.
func (m *Manager) watchDuplicates(ctx context.Context) error {
	for ctx.Err() == nil {
		if err := m.checkTwin(); err != nil {
			return err
		}
		members := m.deps.Metadata.State().Members
		for _, process := range m.deps.Gossip.Processes() {
			if member, known := members[process.ID]; known && m.isDuplicateOf(member, process) {
				m.noteDuplicate(process)
			}
		}
		loop.Sleep(ctx, checkDuplicatesEvery)
	}
	return nil
}

// checkTwin ends the later of two processes that run on copies of one data directory.
func (m *Manager) checkTwin() error {
	twin, found := m.deps.Gossip.Twin()
	if !found || twin.Boot >= m.self.Boot || m.deps.Monotonic().Sub(twin.Since) <= twinPatience {
		return nil
	}
	if twin.Disk != m.self.Disk && !m.yieldsTo(twin) {
		return nil
	}
	return fmt.Errorf("node ID %s is in use by the process at %s: its data directory must have been copied",
		m.self.ID, twin.Peer)
}

// yieldsTo reports whether this process gives way to another with its ID and another disk. A member goes before a process
// without a cluster. Otherwise the earlier one stays.
func (m *Manager) yieldsTo(twin gossip.Peer) bool {
	isMember, twinIsMember := m.deps.DataDir.ClusterID() != "", twin.Cluster != ""
	if isMember != twinIsMember {
		return twinIsMember
	}
	return twin.Boot < m.self.Boot
}

// isDuplicateOf reports whether an empty process has been running beside the member whose ID it has.
func (m *Manager) isDuplicateOf(member metadata.Member, process gossip.Peer) bool {
	if process.Cluster != "" || process.Disk == member.Disk || m.deps.Monotonic().Sub(process.Since) < duplicateOverlap {
		return false
	}
	connected := member.ID == m.self.ID || m.deps.Liveness.ConnectedAsMember(member.ID)
	return connected && m.deps.Gossip.Absence(member) == 0
}

func (m *Manager) noteDuplicate(process gossip.Peer) {
	now := m.deps.Monotonic()
	m.mu.Lock()
	last := m.duplicates[process.ID]
	m.duplicates[process.ID] = duplicate{peerAddr: process.Peer, seenAt: now}
	m.mu.Unlock()
	if now.Sub(last.seenAt) > duplicateIsRecent {
		m.deps.Logger.Warn("a second process uses a member's ID; stop it, or give it another --id",
			"node", process.ID,
			"at", process.Peer)
	}
}

// lastDuplicate returns a member's last duplicate, if that was seen within the given time.
func (m *Manager) lastDuplicate(node string, within time.Duration) (duplicate, bool) {
	m.mu.Lock()
	last, seen := m.duplicates[node]
	m.mu.Unlock()
	return last, seen && m.deps.Monotonic().Sub(last.seenAt) < within
}

// checkReplacement refuses to give a member's place to a process with another disk while the member may only be restarting.
func (m *Manager) checkReplacement(member, candidate metadata.Member) error {
	absence := m.deps.Gossip.Absence(member)
	if absence < otherDiskPatience {
		return fmt.Errorf("%s is known with disk %s, whose process was seen less than %v ago",
			member.ID, member.Disk, otherDiskPatience)
	}
	last, hadDuplicate := m.lastDuplicate(member.ID, duplicateMemory)
	if hadDuplicate && candidate.Peer != member.Peer && absence < duplicatePatience {
		return fmt.Errorf("a second process (at %[1]s) has used the ID %[2]s while that member ran, "+
			"so the member at %[3]s is replaced only when it has been down for %[4]v. "+
			"Give this node another --id; to replace %[2]s now, run carillon cluster replace %[2]s as well",
			last.peerAddr, member.ID, member.Peer, duplicatePatience)
	}
	return nil
}

// DuplicateProblem says that a second process has lately used this node's ID. It is empty if none has.
func (m *Manager) DuplicateProblem() string {
	last, seen := m.lastDuplicate(m.self.ID, duplicateIsRecent)
	if !seen {
		return ""
	}
	return fmt.Sprintf("a second process at %s tries to join under its ID: stop that one, or give it another --id",
		last.peerAddr)
}
