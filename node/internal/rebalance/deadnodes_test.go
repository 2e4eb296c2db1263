package rebalance

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

const deadAfter = time.Minute

// runReplacing tests a cluster at rest, with one letter for the domain of each node, that replaces dead nodes.
func runReplacing(t *testing.T, domains string, test func(t *testing.T, c *cluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		test(t, startOver(t, labelledGroups(t, domains, 3), Config{SettleTime: settleTime, ReplaceDeadAfter: deadAfter}))
	})
}

func (c *cluster) kill(nodes ...string) { c.with(func(m *modelGroups) { m.stop(nodes...) }) }

// expectDead compares what the leader reports of dead nodes, after some time, with the beginning of a line for each.
func (c *cluster) expectDead(t *testing.T, after time.Duration, want ...string) {
	t.Helper()
	time.Sleep(after)
	synctest.Wait()
	report := &logv1.NodeReport{}
	c.FillReport(report)
	var got []string
	for _, dead := range report.DeadNodes {
		got = append(got, dead.Node+" "+dead.Reason)
		if dead.Blocked != strings.HasPrefix(dead.Reason, "is not replaced") {
			t.Errorf("blocked is %v for %q", dead.Blocked, dead.Reason)
		}
	}
	if !slices.EqualFunc(got, want, strings.HasPrefix) {
		t.Fatalf("got %q, want %q; the moves are %s", got, want, c.moves())
	}
}

func (c *cluster) expectMembers(t *testing.T, want string) {
	t.Helper()
	if got := strings.Join(c.store.State().MemberIDs(), ""); got != want || c.moves() != "[]" {
		t.Errorf("the members are %s, want %s; the moves are %s", got, want, c.moves())
	}
}

func TestADeadNodeStaysWithoutTheOption(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOver(t, labelledGroups(t, "----", 3), Config{SettleTime: settleTime})
		c.kill("d")
		c.expectDead(t, 5*deadAfter)
		c.expectMembers(t, "abcd")
	})
}

func TestADeadNodeIsReplacedAfterAnUnbrokenAbsence(t *testing.T) {
	runReplacing(t, "XXYYZZ", func(t *testing.T, c *cluster) {
		c.kill("f")
		c.expectDead(t, deadAfter-5*time.Second, "f is replaced in ")
		c.with(func(m *modelGroups) { m.down = nil })
		c.expectDead(t, 2*time.Second)
		c.kill("f")
		c.expectDead(t, deadAfter-5*time.Second, "f is replaced in ")
		c.expectMembers(t, "abcdef")
		c.expectDead(t, 30*time.Second)
		c.expectMembers(t, "abcde")
		if got := c.Survival(c.store.State(), c.Gather(t.Context(), nil), nil); got.DomainFailures != 1 {
			t.Errorf("afterwards the cluster survives %v", got)
		}
	})
}

func TestThreeNodesHaveNoSpare(t *testing.T) {
	runReplacing(t, "---", func(t *testing.T, c *cluster) {
		c.kill("c")
		c.expectDead(t, 2*deadAfter, "c is not replaced yet: there is no spare node; start one with --join")
		c.expectMembers(t, "abc")
		if _, err := c.Remove(t.Context(), &carillonv1.RemoveRequest{Node: "c", Replace: true}); err != nil {
			t.Fatal(err)
		}
		c.expectDead(t, deadAfter, "c is not replaced yet: there is no spare node")
	})
}

// Replacing the nodes of a lost domain would put two replicas of each shard into another.
func TestTheNodesOfALostDomainWaitForASpareOutsideTheOthers(t *testing.T) {
	runReplacing(t, "XXYYZZ", func(t *testing.T, c *cluster) {
		c.kill("e", "f")
		const noSpare = " is not replaced yet: there is no spare node; start one with --join, in the failure domain Z"
		c.expectDead(t, 2*deadAfter, "e"+noSpare, "f"+noSpare)
		c.expectMembers(t, "abcdef")
	})
}

func TestNothingIsReplacedWhileAGroupHasNoMajority(t *testing.T) {
	runReplacing(t, "------", func(t *testing.T, c *cluster) {
		pair := stringset.Without(c.store.State().Placement[0], "a")[:2]
		c.kill(pair...)
		slices.Sort(pair)
		c.expectDead(t, 2*deadAfter, pair[0]+" is not replaced yet: no leader in ", pair[1]+" is not replaced yet: no leader in ")
		c.expectMembers(t, "abcdef")
	})
}

func TestDeadNodesAreReplacedOneAtATime(t *testing.T) {
	runReplacing(t, "WXYZZ", func(t *testing.T, c *cluster) {
		c.with(func(m *modelGroups) { m.copiesHang = true })
		c.kill("d", "e")
		c.expectDead(t, 2*deadAfter, "d is being replaced", "e is not replaced yet: only one node is replaced at a time, and d has")
		c.with(func(m *modelGroups) { m.copiesHang = false })
		c.expectDead(t, deadAfter)
		c.expectMembers(t, "abc")
	})
}

// The first replacement can never end, so the second must not wait for it.
func TestASpareThatDiesWhileItIsFilledIsReplacedToo(t *testing.T) {
	runReplacing(t, "XYZZZ", func(t *testing.T, c *cluster) {
		c.with(func(m *modelGroups) { m.copiesHang = true })
		c.kill("e")
		c.expectDead(t, 2*deadAfter, "e is being replaced")
		c.kill("d")
		c.with(func(m *modelGroups) { m.copiesHang = false })
		c.expectDead(t, deadAfter/2, "d is replaced in ", "e is being replaced")
		c.expectDead(t, deadAfter)
		c.expectMembers(t, "abc")
	})
}

func TestAReplacementThatIsCalledOffWaitsItsTimeAgain(t *testing.T) {
	runReplacing(t, "----", func(t *testing.T, c *cluster) {
		c.with(func(m *modelGroups) { m.copiesHang = true })
		c.kill("d")
		c.expectDead(t, 2*deadAfter, "d is being replaced")
		if _, err := c.Drain(t.Context(), &carillonv1.DrainRequest{Node: "d", Undo: true}); err != nil {
			t.Fatal(err)
		}
		c.expectDead(t, deadAfter/2, "d is replaced in ")
	})
}

func TestWhatElseHoldsAReplacementUp(t *testing.T) {
	runReplacing(t, "XYZZ", func(t *testing.T, c *cluster) {
		c.kill("d")
		for want, fault := range map[string]func(*metadata.State, *logv1.NodeReport){
			"":                                    func(*metadata.State, *logv1.NodeReport) {},
			"the spare node c is short of memory": func(_ *metadata.State, spare *logv1.NodeReport) { spare.Memory = "full" },
			"the spare node c is short of disk space": func(_ *metadata.State, spare *logv1.NodeReport) { spare.Disk = "full" },
			"replicas follow failure domains only from feature level 4 on": func(state *metadata.State, _ *logv1.NodeReport) {
				state.Level = metadata.DomainsLevel - 1
			},
		} {
			state, reports := c.store.State().Next(), c.Gather(t.Context(), nil)
			fault(state, reports["c"])
			next := state.Next()
			next.Departures["d"] = metadata.Replacing
			if got := c.obstacleTo(state, next, reports, "d"); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	})
}
