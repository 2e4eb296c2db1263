package group

import (
	"errors"
	"slices"
	"testing"
	"time"
)

// A group shrinks to its leader, which holds its lease alone, and grows again by a replica that meets its own removal. A change that comes late does nothing.
func TestReconfigure(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		g, first := leader.group, leader.group.Servers()
		others := slices.DeleteFunc(slices.Clone(first.Voters), func(id string) bool { return id == leader.id })
		for _, step := range []struct {
			change            Change
			node              string
			voters, nonvoters int
		}{{Demote, others[0], 2, 1}, {Remove, others[0], 2, 0}, {Remove, others[1], 1, 0}, {Keep, "", 1, 0}, {Add, others[0], 1, 1}, {Promote, others[0], 2, 0}} {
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
