package group

import (
	"errors"
	"slices"
	"testing"
	"time"
)

// A group shrinks to its leader, which holds its lease alone, and grows again by a replica that meets its own removal.
// A change that comes late does nothing.
func TestReconfigure(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		g, first := leader.group, leader.group.Servers()
		others := slices.DeleteFunc(slices.Clone(first.Voters), func(id string) bool { return id == leader.id })
		steps := []struct {
			change            Change
			node              string
			voters, nonvoters int
		}{
			{Demote, others[0], 2, 1},
			{Remove, others[0], 2, 0},
			{Remove, others[1], 1, 0},
			{Keep, "", 1, 0},
			{Add, others[0], 1, 1},
			{Promote, others[0], 2, 0},
		}
		for _, step := range steps {
			if err := g.Reconfigure(t.Context(), g.Servers().Index, step.change, step.node); err != nil {
				t.Fatalf("%+v: %v", step, err)
			}
			for _, late := range []Change{Keep, Remove} {
				if err := g.Reconfigure(t.Context(), first.Index, late, leader.id); !errors.Is(err, ErrReconfigured) {
					t.Errorf("%+v: a late change: %v", step, err)
				}
			}
			time.Sleep(3 * time.Second)
			if s := g.Servers(); len(s.Voters) != step.voters || len(s.Nonvoters) != step.nonvoters || !g.Holds() {
				t.Fatalf("%+v: got %+v, holds: %v", step, s, g.Holds())
			}
			c.propose("a")
		}
	})
}

// A replica that catches up has an old configuration in which it votes alone, and hears of no leader. It elected
// itself, and would have replaced the others' logs.
func TestTheOnlyVoterWithholdsItsVoteBelowItsMinimum(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		n := c.leader()
		for _, lacks := range []uint64{1, 0} {
			n.cancel()
			n.wg.Wait()
			n.open()
			minimum, err := n.group.Files().LogPosition()
			if err != nil {
				t.Fatal(err)
			}
			minimum.LastIndex += lacks
			n.group.Files().WithholdOwnVote(n.id, minimum)
			n.run()
			if time.Sleep(time.Minute); n.group.Holds() != (lacks == 0) {
				t.Errorf("it lacks %d entries; it leads: %v", lacks, n.group.Holds())
			}
		}
	})
}
