package clustercmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/carillon-timers/carillon/client"
)

func TestANodeMayStopOnlyIfEveryMajorityStays(t *testing.T) {
	t.Parallel()
	const ok = "<nil>"
	moveToD := []client.ReplicaMove{{Shard: 0, From: []string{"a"}, To: []string{"d"}}, {Shard: -2}}
	for name, c := range map[string]struct {
		metadata, shard, ready, stop, want string
		moves                              []client.ReplicaMove
	}{
		"all are ready":           {metadata: "a b c", shard: "a b c", ready: "a b c", stop: "c", want: ok},
		"another is down":         {metadata: "a b c", shard: "a b c", ready: "b c", stop: "c", want: "catching up: a"},
		"the node itself is down": {metadata: "a b c", shard: "a b c", ready: "b c", stop: "a", want: ok},
		"an election is running":  {metadata: "a b c", shard: "a b c", stop: "c", want: "catching up: a, b"},
		"five replicas, one down": {metadata: "a b c d e", shard: "a b c d e", ready: "b c d e", stop: "e", want: ok},
		"five replicas, two down": {metadata: "a b c d e", shard: "a b c d e", ready: "c d e", stop: "e", want: "a, b"},
		"no group in common":      {metadata: "a b c", shard: "d e f", ready: "b c d e f", stop: "f", want: ok},
		"only the directory":      {metadata: "a b c", shard: "c d e", ready: "b c d e", stop: "c", want: "the directory would"},
		"only a shard":            {metadata: "a b c", shard: "c d e", ready: "a b c d", stop: "c", want: "shard 0 would"},
		"one replica":             {metadata: "a b c", shard: "a", ready: "a b c", stop: "a", want: "too few replicas"},
		"two nodes":               {metadata: "a b", shard: "a b", ready: "a b", stop: "a", want: "too few replicas"},
		"a replica is on its way": {
			metadata: "a b c", shard: "b c d", moves: moveToD, ready: "a b c d", stop: "b", want: "catching up: d",
		},
		"its old node still votes": {
			metadata: "b c d", shard: "b c d", moves: moveToD, ready: "a b c d", stop: "a", want: "catching up: d",
		},
	} {
		q := quorums{ready: strings.Fields(c.ready), groups: map[int]raftGroup{
			metadataGroup: {voters: strings.Fields(c.metadata)},
			0:             {voters: strings.Fields(c.shard)},
		}}
		q.addMoves(c.moves)
		if got := fmt.Sprint(q.checkStop(c.stop)); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
