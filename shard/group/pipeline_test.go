package group

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// settledLeader returns a leader that has a pipeline to each follower, just after an instant of the grid.
func (c *cluster) settledLeader() *node {
	leader := c.leader()
	c.propose("first")
	limit := leader.group.c.DeferLimit
	time.Sleep(limit + untilGrid(time.Now(), limit) + time.Microsecond)
	return leader
}

// timedPropose returns how long a command took.
func (n *node) timedPropose(word string) time.Duration {
	n.c.t.Helper()
	start := time.Now()
	if _, err := n.group.Propose(n.c.t.Context(), []string{word}); err != nil {
		n.c.t.Fatal(err)
	}
	synctest.Wait()
	return time.Since(start)
}

// followersOf returns the followers that have all of a leader's log, and those that do not.
func (c *cluster) followersOf(leader *node) (level, behind []*node) {
	last, _ := leader.log.LastIndex()
	for _, n := range c.nodes {
		own, _ := n.log.LastIndex()
		switch {
		case n == leader:
		case own == last:
			level = append(level, n)
		default:
			behind = append(behind, n)
		}
	}
	return level, behind
}

// A majority gets each entry at once. The other followers get them at the next instant of the grid, in one write.
func TestSpareFollowersGetEntriesTogether(t *testing.T) {
	t.Parallel()
	for _, voters := range []int{2, 3, 4, 5} {
		inBubble(t, voters, func(t *testing.T, c *cluster) {
			leader := c.settledLeader()
			for i := range 5 {
				if took := leader.timedPropose(fmt.Sprint(i)); took > 0 {
					t.Errorf("%d voters: a write waited for %v", voters, took)
				}
			}
			level, spares := c.followersOf(leader)
			if len(level) != voters/2 {
				t.Fatalf("%d voters: %d followers have the entries at once, want %d", voters, len(level), voters/2)
			}
			var before []uint64
			for _, spare := range spares {
				before = append(before, spare.group.disk.stats().Appends.Count)
			}
			time.Sleep(leader.group.c.DeferLimit)
			if _, behind := c.followersOf(leader); len(behind) > 0 {
				t.Errorf("%d voters: %s lacks entries after the limit", voters, behind[0].id)
			}
			for i, spare := range spares {
				if writes := spare.group.disk.stats().Appends.Count - before[i]; writes != 1 {
					t.Errorf("%d voters: %s made %d writes, want 1", voters, spare.id, writes)
				}
			}
		})
	}
}

// When the follower that the leader counts on falls silent, one write waits for the grid, and no later one waits.
func TestSpareFollowerStandsIn(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader := c.settledLeader()
		leader.timedPropose("a")
		level, _ := c.followersOf(leader)
		c.cut(level[0])
		if took := leader.timedPropose("b"); took > leader.group.c.DeferLimit {
			t.Errorf("the first write took %v", took)
		}
		if took := leader.timedPropose("c"); took > 0 {
			t.Errorf("the second write took %v", took)
		}
		c.heal()
		c.inStep()
	})
}

// A second write behind one that is not committed goes to all followers, and takes the first along.
func TestNothingIsDeferredBehindAnUncommittedEntry(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader := c.settledLeader()
		leader.timedPropose("a")
		level, _ := c.followersOf(leader)
		c.cut(level[0])
		if _, err := leader.group.Submit([]string{"b"}, nil); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if took := leader.timedPropose("c"); took > 0 {
			t.Errorf("the second write took %v", took)
		}
		if got, want := leader.words.text(), "first a b c"; got != want {
			t.Errorf("applied %q, want %q", got, want)
		}
	})
}

// No more than a message of entries is ever deferred, by their number or their bytes.
func TestDeferredEntriesAreBounded(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, maxDeferredBytes / 3} {
		inBubble(t, 3, func(t *testing.T, c *cluster) {
			leader := c.settledLeader()
			most := min(leader.group.c.MaxAppendEntries, maxDeferredBytes/size)
			for range 40 {
				leader.timedPropose(strings.Repeat("x", size))
				last, _ := leader.log.LastIndex()
				for _, n := range c.nodes {
					if own, _ := n.log.LastIndex(); int(last-own) > most {
						t.Fatalf("%s lacks %d entries of %d bytes, want at most %d", n.id, last-own, size, most)
					}
				}
			}
		})
	}
}

// Whatever was answered is there after its leader is lost or hands over, though a follower lacked it at that moment.
func TestDeferredEntriesSurviveTheirLeader(t *testing.T) {
	t.Parallel()
	for seed := range uint64(5) {
		inBubble(t, 3, func(t *testing.T, c *cluster) {
			rnd := rand.New(rand.NewPCG(seed, 1))
			var answered []string
			for round := range 6 {
				leader := c.settledLeader()
				for i := range 1 + rnd.IntN(20) {
					time.Sleep(time.Duration(rnd.Int64N(int64(5 * time.Millisecond))))
					word := fmt.Sprintf("%d.%d", round, i)
					leader.timedPropose(word)
					answered = append(answered, word)
				}
				_, behind := c.followersOf(leader)
				if len(behind) > 0 && rnd.IntN(2) == 0 {
					if err := leader.group.Transfer(t.Context(), behind[0].id); err != nil {
						t.Fatalf("seed %d: transfer to the spare follower: %v", seed, err)
					}
				} else {
					c.cut(leader)
				}
				c.leader(leader)
				c.heal()
				c.inStep()
			}
			said := slices.DeleteFunc(strings.Fields(c.leader().words.text()), func(w string) bool { return w == "first" })
			if !slices.Equal(said, answered) {
				t.Errorf("seed %d: applied %v, want %v", seed, said, answered)
			}
		})
	}
}

// A pipeline whose deferred entries could not be sent went on deferring, and its follower fell ever further behind.
func TestFailedDeferredSendEndsThePipeline(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader := c.settledLeader()
		leader.timedPropose("a")
		_, spares := c.followersOf(leader)
		id := raft.ServerID(spares[0].id)
		p, err := leader.group.transport.AppendEntriesPipeline(id, raft.ServerAddress(id))
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		p.(*pipeline).AppendPipeline = refusingPipeline{p.(*pipeline).AppendPipeline}
		appendEntry := func(index uint64) error {
			_, err := p.AppendEntries(&raft.AppendEntriesRequest{
				Term:              leader.group.Epoch(),
				PrevLogEntry:      index - 1,
				LeaderCommitIndex: index - 1,
				Entries:           []*raft.Log{{Index: index, Type: raft.LogCommand}},
			}, new(raft.AppendEntriesResponse))
			return err
		}
		if err := appendEntry(100); err != nil {
			t.Fatalf("the first entry was not deferred: %v", err)
		}
		time.Sleep(leader.group.c.DeferLimit)
		if err := appendEntry(101); !errors.Is(err, raft.ErrPipelineShutdown) {
			t.Errorf("the next message got %v, want the error of the deferred one", err)
		}
	})
}

// refusingPipeline has lost its connection.
type refusingPipeline struct{ raft.AppendPipeline }

func (refusingPipeline) AppendEntries(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	return nil, raft.ErrPipelineShutdown
}
