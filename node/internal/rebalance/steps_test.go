package rebalance

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard/group"
	"github.com/carillon-timers/carillon/shard/ring"
)

// modelGroups are Raft groups as far as the planner can tell: a configuration and a leader each.
type modelGroups struct {
	state   *metadata.State
	servers []*logv1.Servers // the shards', then the metadata group's
	leaders []string
	down    []string
	// copiesHang keeps new replicas from catching up.
	copiesHang bool
}

func newModelGroups(t *testing.T, members []string) *modelGroups {
	placement, err := ring.Place(members[:3], 8, 3)
	if err != nil {
		t.Fatal(err)
	}
	stored := &logv1.DirectoryState{ClusterId: "c", Shards: 8, Replicas: 3, Level: metadata.UpdatesLevel}
	m := &modelGroups{state: metadata.StateFromProto(stored)}
	m.state.Placement = placement
	for i, id := range members {
		m.state.Members[id] = metadata.Member{ID: id, Voter: i < 3}
	}
	for _, nodes := range append(slices.Clone(placement), members[:3]) {
		m.servers, m.leaders = append(m.servers, &logv1.Servers{Voters: nodes}), append(m.leaders, nodes[0])
	}
	return m
}

func (m *modelGroups) reports() map[string]*logv1.NodeReport {
	reports := map[string]*logv1.NodeReport{}
	for _, node := range stringset.Minus(m.state.MemberIDs(), m.down) {
		reports[node] = &logv1.NodeReport{MapFloor: m.state.Version}
		for i, s := range m.servers {
			r := &logv1.ReplicaReport{Shard: uint32(i), Leading: m.leaders[i] == node, Epoch: 1, Servers: s}
			if !slices.Contains(slices.Concat(s.Voters, s.Nonvoters), node) || m.copiesHang && slices.Contains(s.Nonvoters, node) {
				r.Waits = nodereport.NotCopied
			}
			if i == len(m.servers)-1 {
				reports[node].Directory = r
			} else if slices.Contains(m.state.ReplicasOf(i), node) {
				reports[node].Replicas = append(reports[node].Replicas, r)
			}
		}
	}
	return reports
}

// round takes a step for each group, and reports whether there was anything to do.
func (m *modelGroups) round(t *testing.T) (busy bool) {
	if next := replan(m.state, hostsOf(m.state, anyNode, nil), nil, anyShard); next != nil {
		m.state = metadata.StateFromProto(next.Proto())
		busy = true
	}
	views := groupViews(m.state, m.reports())
	for i, s := range nextSteps(views) {
		busy = busy || !s.done()
		before := m.servers[i]
		switch {
		case s.done():
			m.state.Moves[i] = metadata.Move{Founded: true}
		case s.waitsFor == "":
			m.take(i, s)
		}
		voters := m.servers[i].Voters
		var fault string
		switch {
		case len(voters) != len(before.Voters) && !isMajority(stringset.Minus(voters, m.down), voters):
			fault = "costs the majority"
		case len(voters) < min(len(before.Voters), len(views[i].wantVoters)):
			fault = "costs a replica"
		case s.change == group.Promote && !slices.Contains(before.Nonvoters, s.node):
			fault = "promotes a node that was not added"
		case s.node == m.leaders[i] && !s.transfer:
			fault = "changes the leader's own place"
		case views[i].isShard() && len(stringset.Minus(voters, m.state.ReplicasOf(i))) > 0:
			fault = "leaves a voter that would delete its replica"
		}
		if fault != "" {
			t.Fatalf("group %d, %v, with %q down: the step %q %s", i, before, m.down, s, fault)
		}
	}
	return busy
}

// settle takes rounds until there is nothing to do.
func (m *modelGroups) settle(t *testing.T) {
	for rounds := 0; m.round(t); rounds++ {
		if rounds == 100 {
			t.Fatalf("no rest: %v", nextSteps(groupViews(m.state, m.reports())))
		}
	}
}

// stop takes nodes down. The groups that they led elect another leader, if they still have a majority.
func (m *modelGroups) stop(nodes ...string) {
	m.down = append(m.down, nodes...)
	for i, s := range m.servers {
		switch running := stringset.Minus(s.Voters, m.down); {
		case !isMajority(running, s.Voters):
			m.leaders[i] = ""
		case !slices.Contains(running, m.leaders[i]):
			m.leaders[i] = running[0]
		}
	}
}

// take does what the leader of a group does with a step.
func (m *modelGroups) take(i int, s step) {
	if s.transfer {
		m.leaders[i] = s.node
		return
	}
	next := &logv1.Servers{
		Voters:    stringset.Without(m.servers[i].Voters, s.node),
		Nonvoters: stringset.Without(m.servers[i].Nonvoters, s.node),
	}
	if s.change == group.Promote {
		next.Voters = append(next.Voters, s.node)
	} else if s.change != group.Remove {
		next.Nonvoters = append(next.Nonvoters, s.node)
	}
	m.servers[i] = next
}

// A node whose metadata is late may still have a replica from an earlier stay. If that were added again, the late
// metadata would delete a replica that counts.
func TestNoReplicaJoinsUnderALateMap(t *testing.T) {
	t.Parallel()
	m := newModelGroups(t, strings.Fields("a b c d"))
	m.state = replan(m.state, hostsOf(m.state, anyNode, nil), nil, anyShard)
	m.state.Version = 9
	for floor, want := range map[uint64]bool{8: false, 9: true} {
		reports := m.reports()
		reports["d"].MapFloor = floor
		if steps := nextSteps(groupViews(m.state, reports))[:8]; slices.Contains(steps, step{change: group.Add, node: "d"}) != want {
			t.Errorf("at map %d: %v", floor, steps)
		}
	}
}

// Operators change their minds in the middle of moves, and nodes go down. No step may cost a group its majority or a
// replica, no voter may be told to delete its files, and everything must come to rest.
func TestStepsKeepMajorities(t *testing.T) {
	t.Parallel()
	for seed := range uint64(21) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			random, members := rand.New(rand.NewPCG(seed, 0)), strings.Fields("a b c d e f g h i")[:3+seed%7]
			m := newModelGroups(t, members)
			for range 80 {
				switch node := members[random.IntN(len(members))]; random.IntN(8) {
				case 0, 1:
					wish := departure{node: node, how: metadata.Departure(random.IntN(2)), fewerReplicas: true}
					if next := m.state.Next(); wish.record(next, anyNode) == nil {
						m.state = next
					}
				case 2:
					m.state.ReplicationFactor = 1 + 2*random.IntN(3)
				case 3:
					m.down = []string{node}
				}
				m.round(t)
			}
			m.down = nil
			m.settle(t)
			for node := range m.state.Departures {
				if m.state.HasReplicas(node) {
					t.Errorf("%s is drained and has %v", node, m.state.ShardsOf(node))
				}
			}
		})
	}
}

// Three nodes were joined by three more. Each shard had been added to one new node and waited for a second, which was busy
// with shards that waited in the same way, for ever.
func TestShardsDoNotWaitForEachOthersNodes(t *testing.T) {
	t.Parallel()
	for replicas := 3; replicas <= 5; replicas += 2 {
		m := newModelGroups(t, strings.Fields("a b c d e f"))
		m.state.ReplicationFactor = replicas
		m.settle(t)
	}
}
