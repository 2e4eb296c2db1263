package ring

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
)

// A removal or a split placed new replicas on a node that was dead, and then waited for it although others had room.
// The plan must also be stable: the metadata group's leader plans again and again.
func TestReplanGivesNothingToNodesThatAreDown(t *testing.T) {
	t.Parallel()
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		var nodes []string
		for i := range 4 + random.IntN(5) {
			nodes = append(nodes, fmt.Sprint("n", i))
		}
		current := Replan(make([][]string, 1+random.IntN(32)), Hosts{Nodes: nodes}, 3)
		random.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
		down := nodes[:1+random.IntN(2)]
		if same := Replan(current, Hosts{Nodes: nodes, Down: down}, 3); !reflect.DeepEqual(same, current) {
			t.Fatalf("seed %d: replicas move only because %v are down", seed, down)
		}

		hosts, replicas := nodes, 3
		switch seed % 5 {
		case 0:
			hosts = nodes[:len(nodes)-1]
		case 1:
			hosts = append(slices.Clone(nodes), "new")
		case 2:
			current = append(current, nil)
		case 3:
			replicas = 1
		case 4:
			replicas = 5
		}
		next := Replan(current, Hosts{Nodes: hosts, Down: down}, replicas)
		isDown := func(node string) bool { return slices.Contains(down, node) }
		for shard, placed := range next {
			running := len(slices.DeleteFunc(slices.Clone(placed), isDown))
			gotOne := slices.ContainsFunc(placed, func(node string) bool { return isDown(node) && !slices.Contains(current[shard], node) })
			if len(placed) != min(replicas, len(hosts)) || running == 0 || gotOne && running < len(hosts)-len(down) {
				t.Fatalf("seed %d: shard %d goes from %v to %v while %v are down", seed, shard, current[shard], placed, down)
			}
		}
		if again := Replan(next, Hosts{Nodes: hosts, Down: down}, replicas); !reflect.DeepEqual(again, next) {
			t.Fatalf("seed %d: the plan is not stable: %v, then %v", seed, next, again)
		}
	}
}
