package rebalance

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/shard/ring"
)

// label gives the members, in their order, the domains of a text with one letter for each. A dash is no domain.
func label(state *metadata.State, domains string) {
	state.Level = metadata.DomainsLevel
	for i, id := range state.MemberIDs() {
		member := state.Members[id]
		member.FailureDomain = strings.Trim(domains[i:i+1], "-")
		state.Members[id] = member
	}
}

func nodeNames(count int) []string { return strings.Fields("a b c d e f g h i")[:count] }

// labelledGroups returns groups at rest on nodes with these domains.
func labelledGroups(t *testing.T, domains string, replicas int) *modelGroups {
	m := newModelGroups(t, nodeNames(len(domains)))
	m.state.ReplicationFactor = replicas
	label(m.state, domains)
	m.settle(t)
	return m
}

func (m *modelGroups) survival() string {
	s := survivalOf(m.state, groupsInUse(m.state, m.reports()), m.state.FailureDomains())
	return strings.TrimSuffix(fmt.Sprintf("%d %d %s: %s", s.NodeFailures, s.DomainFailures, s.Summary, s.Reason), ": ")
}

func TestWhatALayoutSurvives(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		domains          string
		replicas, voters int
		want             string
	}{
		{"---", 3, 3, "1 0 any one node; no failure domains are set"},
		{"XYZ", 3, 3, "1 1 any one node; any one of 3 domains"},
		{"XXYZ", 3, 3, "1 1 any one node; any one of 3 domains"},
		{"XXXXYZ", 3, 3, "1 1 any one node; any one of 3 domains"},
		{"XXYYZZ", 3, 5, "1 1 any one node; any one of 3 domains"},
		{"WXYZ", 3, 4, "1 1 any one node; any one of 4 domains"},
		{"XXYYZZ", 5, 5, "2 1 any two nodes; any one of 3 domains"},
		{"VVWXYZ", 5, 5, "2 2 any two nodes; any two of 5 domains"},
		{"XYZ--", 3, 5, "1 0 any one node; perhaps not the loss of a domain: --failure-domain is not set on d, e"},
		{"XXY", 3, 3, "1 0 any one node; not the loss of a domain: " +
			"losing X would stop 8 shards and the metadata group (add nodes in another domain)"},
		{"XYZ", 1, 3, "0 0 not one more failure: no replica to spare in 8 shards (that takes three nodes and three copies)"},
	} {
		m := labelledGroups(t, c.domains, c.replicas)
		if got := m.survival(); got != c.want || len(m.state.Voters()) != c.voters {
			t.Errorf("%d replicas on %s:\ngot  %s, voters %v\nwant %s, %d voters",
				c.replicas, c.domains, got, m.state.Voters(), c.want, c.voters)
		}
	}
}

// The placement is spread as soon as the labels are stored, but the replicas are not.
func TestSurvivalGoesByTheVotersInSync(t *testing.T) {
	t.Parallel()
	m := labelledGroups(t, "------", 3)
	expect := func(parts ...string) {
		t.Helper()
		got := m.survival()
		if slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(got, part) }) {
			t.Errorf("got %q, want %q", got, parts)
		}
	}
	label(m.state, "XXYYZZ")
	m.state.Level = metadata.DomainsLevel - 1
	expect("1 0 any one node; not the loss of a domain: losing ", "(replicas follow domains from feature level 4 on)")
	m.state.Level = metadata.DomainsLevel
	m.round(t)
	expect("1 0 any one node; not the loss of a domain: losing ", "(replicas are being moved)")
	m.settle(t)
	expect("1 1 any one node; any one of 3 domains")

	m.stop("f")
	expect("0 0 not one more failure: no replica to spare in 4 shards", "(f does not answer)")
	m.leaders[2] = ""
	expect("0 0 not one more failure: no leader in shard 2")

	m = labelledGroups(t, "XXYYZ", 5)
	m.stop("e")
	expect("1 0 any one node; not the loss of a domain: losing X would stop 8 shards and the metadata group (e does not answer)")
}

// Nodes are labelled, drained and stopped in the middle of moves. The cluster comes to rest with no domain holding half of
// any group's voters, if the nodes allow that.
func TestGroupsEndUpSpreadOverDomains(t *testing.T) {
	t.Parallel()
	for seed := range uint64(42) {
		random, members := rand.New(rand.NewPCG(seed, 1)), nodeNames(3+int(seed%7))
		m := newModelGroups(t, members)
		for range 30 {
			switch node := members[random.IntN(len(members))]; random.IntN(6) {
			case 0, 1:
				var domains string
				for range members {
					domains += string("WXYZ"[random.IntN(4)])
				}
				label(m.state, domains)
			case 2:
				wish := departure{node: node, how: metadata.Departure(random.IntN(2)), fewerReplicas: true}
				if next := m.state.Next(); wish.record(next, anyNode) == nil {
					m.state = next
				}
			case 3:
				m.state.ReplicationFactor = 3 + 2*random.IntN(2)
			case 4:
				m.down = []string{node}
			}
			m.round(t)
		}
		m.down = nil
		m.settle(t)
		domains := ring.Domains(m.state.FailureDomains())
		if !domains.Protect(hostsOf(m.state, anyNode, nil), m.state.ReplicationFactor) {
			continue
		}
		for i, servers := range m.servers {
			for _, lost := range members {
				left := stringset.Filter(servers.Voters, func(node string) bool { return domains[node] != domains[lost] })
				if !isMajority(left, servers.Voters) {
					t.Fatalf("seed %d: group %d on %v needs the domain of %s: %v", seed, i, servers.Voters, lost, domains)
				}
			}
		}
	}
}

// A group with two voters in one domain stayed so until its other new replica had been copied, which can take minutes.
func TestAnOldVoterGoesOnceItsDomainHasANewOne(t *testing.T) {
	t.Parallel()
	m := labelledGroups(t, "XYZXY", 3)
	m.state.Placement[0] = []string{"c", "d", "e"}
	m.state.Moves[0] = metadata.Move{Joining: []string{"d", "e"}, Leaving: []string{"a", "b"}, Founded: true}
	m.servers[0].Voters = []string{"a", "b", "c", "d"}
	m.servers[0].Nonvoters = []string{"e"}
	m.leaders[0] = "a"
	var got []string
	for range 3 {
		reports := m.reports()
		nodereport.ReplicaOf(reports["e"], 0).Waits = nodereport.NotCopied
		next := nextSteps(groupViews(m.state, reports))[0]
		got = append(got, next.String())
		if next.waitsFor == "" {
			m.take(0, next)
		}
	}
	if want := []string{"the leadership goes to c", "the replica on a is removed", "e " + nodereport.NotCopied}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestASplitPlacesItsShardsOverDomains(t *testing.T) {
	t.Parallel()
	m := labelledGroups(t, "XXXXYZ", 3)
	views := groupViews(m.state, m.reports())
	next := m.state.Next()
	for next.SplitTo = 16; next.Splitting(); next.Splits++ {
		if !placeNewShard(next, views, anyNode) {
			t.Fatalf("shard %d is not placed", next.ShardCount())
		}
		if nodes := next.Placement[next.ShardCount()]; !slices.Contains(nodes, "e") || !slices.Contains(nodes, "f") {
			t.Errorf("shard %d is placed on %v", next.ShardCount(), nodes)
		}
	}
}

func TestTheLastNodeOfADomainNeedsASuccessor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		groups := labelledGroups(t, "XXYZ", 3)
		groups.state.Members["e"] = metadata.Member{ID: "e", FailureDomain: "Z"}
		groups.down = []string{"e"}
		c := startOver(t, groups, Config{SettleTime: settleTime})
		_, err := c.Remove(t.Context(), &carillonv1.RemoveRequest{Node: "d"})
		if !strings.Contains(fmt.Sprint(err), "too few failure domains") {
			t.Errorf("without a successor: %v", err)
		}
		if _, err := c.Remove(t.Context(), &carillonv1.RemoveRequest{Node: "d", Replace: true}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if len(c.store.State().ShardsOf("d")) != 8 || !strings.Contains(c.moves(), "in the failure domain Z or in a new one") {
			t.Errorf("d has %v, and the moves are %s", c.store.State().ShardsOf("d"), c.moves())
		}
		c.with(func(m *modelGroups) { m.down = nil })
		time.Sleep(time.Minute)
		if state := c.store.State(); len(state.ShardsOf("e")) != 8 || state.Removed["d"] != 1 {
			t.Errorf("got the placement %v and the moves %s", state.Placement, c.moves())
		}
	})
}
