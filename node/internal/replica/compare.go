package replica

import (
	"fmt"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/shard/group"
)

// Replicas that have applied the same entries must have the same state, but a bug or a swapped file can break that
// without any checksum noticing. So the nodes compare hashes of their states.

// saveProgressEvery is how often the other nodes' progress is written to node.json.
const saveProgressEvery = time.Minute

// Compare checks this node's replicas against the reports of all nodes, and remembers how far the other nodes have
// come. A replica that a majority contradicts is rebuilt from another node's snapshot. One goroutine may call it.
func (m *Manager) Compare(state *metadata.State, reports nodereport.Reports) {
	m.guard.ObserveProgress(reports)
	if now := m.deps.Monotonic(); now.Sub(m.progressSavedAt) >= saveProgressEvery {
		m.progressSavedAt = now
		if err := m.guard.SaveProgress(); err != nil {
			m.log.Warn("failed to persist peer progress", "error", err)
		}
	}
	for _, r := range m.All() {
		r.compare(state.ReplicasOf(r.id), reports)
	}
}

// ProgressOf returns how far another node's replicas have been seen to come, by group. That node asks when it starts.
func (m *Manager) ProgressOf(node string) map[uint32]uint64 { return m.guard.ProgressOf(node) }

// Divergence says how the replica's state differs from other replicas', or is "".
func (r *Replica) Divergence() string { return r.divergence.get() }

// Diverged has a line, after a line break, for each replica that differs from others while no majority says which is
// right. Such a replica goes on, because its shard cannot spare it.
func (m *Manager) Diverged() string {
	var lines strings.Builder
	for _, r := range m.All() {
		if divergence := r.Divergence(); divergence != "" {
			fmt.Fprintf(&lines, "\nshard %d: %s", r.id, divergence)
		}
	}
	return lines.String()
}

func (r *Replica) compare(nodes []string, reports nodereport.Reports) {
	open := r.Shard()
	if open == nil || nodereport.ReplicaOf(reports[r.m.self], r.id) == nil {
		return
	}
	found := findDissent(r.m.self, r.id, nodes, reports)
	if len(found.nodes) == 0 {
		r.divergence.set("")
		return
	}
	reason := fmt.Sprintf("its state differs from that of %s at entry %d", strings.Join(found.nodes, " and "), found.index)
	if r.Divergence() == "" {
		r.log.Error("replica state diverged", "reason", reason, "against", found.agreeing, "replicas", len(nodes))
	}
	r.divergence.set(reason)
	if found.agreeing > len(nodes)/2 {
		open.Fail(&group.DamagedError{
			Path:      r.m.deps.DataDir.GroupDir(r.group),
			Cause:     fmt.Errorf("%s; it is rebuilt from the snapshot of another node", reason),
			Snapshots: true,
		})
		r.divergence.set("")
	}
}

// dissent lists the replicas whose state differs from this node's.
type dissent struct {
	nodes []string
	// index is an entry after which the states differ.
	index uint64
	// agreeing counts the first of these replicas and those that have its state.
	agreeing int
}

// findDissent needs self's report of the shard.
func findDissent(self string, id int, nodes []string, reports nodereport.Reports) dissent {
	own := nodereport.ReplicaOf(reports[self], id)
	var found dissent
	var first *logv1.ReplicaReport
	for _, node := range nodes {
		other := nodereport.ReplicaOf(reports[node], id)
		if node == self || other == nil {
			continue
		}
		verdict, index := CompareStates(own, other)
		if verdict != Different {
			continue
		}
		found.nodes = append(found.nodes, node)
		found.index = index
		if first == nil {
			first = other
			found.agreeing = 1
		} else if verdict, _ := CompareStates(first, other); verdict == Same {
			found.agreeing++
		}
	}
	return found
}

// Verdict is the result of CompareStates.
type Verdict int

const (
	// Incomparable says that the reports have no hash for a common entry.
	Incomparable Verdict = iota
	// Same says that the states were equal after the same entry.
	Same
	// Different says that they were not.
	Different
)

// CompareStates compares the states of two replicas after the same entry, whose index it returns. Replicas under load
// are rarely at the same entry, so each report also has the hashes of its last checkpoints, the newest first.
func CompareStates(a, b *logv1.ReplicaReport) (verdict Verdict, index uint64) {
	if a.StateIndex > 0 && a.StateIndex == b.StateIndex {
		return compareHashes(a.StateHash, b.StateHash), a.StateIndex
	}
	common := min(a.Checkpoint, b.Checkpoint)
	inA := int((a.Checkpoint - common) / shard.CheckpointEvery)
	inB := int((b.Checkpoint - common) / shard.CheckpointEvery)
	if inA >= len(a.CheckpointHashes) || inB >= len(b.CheckpointHashes) {
		return Incomparable, 0
	}
	return compareHashes(a.CheckpointHashes[inA], b.CheckpointHashes[inB]), common
}

func compareHashes(a, b uint64) Verdict {
	if a == b {
		return Same
	}
	return Different
}
