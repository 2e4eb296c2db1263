package group

import (
	"fmt"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
)

func TestWhichFollowersAreSpare(t *testing.T) {
	t.Parallel()
	type answer struct {
		from        raft.ServerID
		term, index uint64
	}
	for name, c := range map[string]struct {
		voters    int // n1 and the next ones; n1 leads, and the others up to n5 do not vote
		answers   []answer
		forgotten raft.ServerID
		want      []raft.ServerID
	}{
		"nobody has answered":     {voters: 3},
		"one has answered":        {voters: 3, answers: []answer{{"n2", 2, 5}}},
		"the later of two":        {voters: 3, answers: []answer{{"n3", 2, 5}, {"n2", 2, 5}}, want: []raft.ServerID{"n2"}},
		"one that was overtaken":  {voters: 3, answers: []answer{{"n3", 2, 5}, {"n2", 2, 6}}, want: []raft.ServerID{"n3"}},
		"the first one is gone":   {voters: 3, answers: []answer{{"n3", 2, 5}, {"n2", 2, 5}}, forgotten: "n3"},
		"an earlier term":         {voters: 3, answers: []answer{{"n3", 1, 9}, {"n2", 2, 5}, {"n3", 1, 10}}},
		"a non-voter is no help":  {voters: 3, answers: []answer{{"n4", 2, 5}, {"n2", 2, 5}}},
		"two voters need the two": {voters: 2, answers: []answer{{"n3", 2, 5}, {"n2", 2, 5}}},
		"five voters need three": {
			voters:  5,
			answers: []answer{{"n5", 2, 5}, {"n2", 2, 5}, {"n3", 2, 5}, {"n4", 2, 4}},
			want:    []raft.ServerID{"n3", "n4"},
		},
	} {
		var servers []raft.Server
		for i := range 5 {
			server := raft.Server{ID: raft.ServerID(fmt.Sprint("n", i+1)), Suffrage: raft.Voter}
			if i >= c.voters {
				server.Suffrage = raft.Nonvoter
			}
			servers = append(servers, server)
		}
		var k ranking
		for _, a := range c.answers {
			k.recordProgress(a.from, progress{term: a.term, index: a.index})
		}
		k.forget(c.forgotten)
		var got []raft.ServerID
		for _, server := range servers[1:] {
			if k.isSpare(server.ID, "n1", 2, servers) {
				got = append(got, server.ID)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %v are spare, want %v", name, got, c.want)
		}
	}
}
