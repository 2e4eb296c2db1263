package ring

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// newcomers counts the replicas of next that are not in current: data that must be copied.
func newcomers(current, next [][]string) int {
	n := 0
	for shard := range next {
		for _, node := range next[shard] {
			if !slices.Contains(current[shard], node) {
				n++
			}
		}
	}
	return n
}

// fewest tries all maps that hold the invariant of even replicas and returns the least number of newcomers.
func fewest(current [][]string, nodes []string, replicas int) int {
	var sets [][]string
	for bits := range 1 << len(nodes) {
		var set []string
		for i, node := range nodes {
			if bits>>i&1 == 1 {
				set = append(set, node)
			}
		}
		if len(set) == min(replicas, len(nodes)) {
			sets = append(sets, set)
		}
	}
	best, next, count := 1<<30, make([][]string, len(current)), map[string]int{}
	var try func(shard int)
	try = func(shard int) {
		if shard == len(current) {
			low, high := 1<<30, 0
			for _, node := range nodes {
				low, high = min(low, count[node]), max(high, count[node])
			}
			if high-low <= 1 {
				best = min(best, newcomers(current, next))
			}
			return
		}
		for _, set := range sets {
			for _, node := range set {
				count[node]++
			}
			next[shard] = set
			try(shard + 1)
			for _, node := range set {
				count[node]--
			}
		}
	}
	try(0)
	return best
}

// In small clusters the plan is compared with the best of all maps.
func TestReplanMovesLeast(t *testing.T) {
	t.Parallel()
	all := names("node-%d", 6)
	for seed := range uint64(120) {
		rnd := rand.New(rand.NewPCG(seed, 2))
		current := make([][]string, 1+rnd.IntN(5))
		for shard := range current {
			rnd.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
			current[shard] = slices.Clone(all[:rnd.IntN(4)])
		}
		nodes, replicas := slices.Clone(all[:1+rnd.IntN(4)]), 1+rnd.IntN(3)
		planned := Replan(current, Hosts{Nodes: nodes}, replicas)
		check(t, planned, nodes, replicas)
		if got, want := newcomers(current, planned), fewest(current, nodes, replicas); got != want {
			t.Errorf("seed %d: %d replicas move, %d would do: %v on %v\n%v", seed, got, want, current, nodes, planned)
		}
	}
}

func TestReplanWalk(t *testing.T) {
	t.Parallel()
	all := names("node-%d", 14)
	for seed := range uint64(15) {
		rnd := rand.New(rand.NewPCG(seed, 3))
		shards, replicas := 1+rnd.IntN(64), 1+rnd.IntN(5)
		nodes := all[:1+rnd.IntN(8)]
		current, err := Place(nodes, shards, replicas)
		if err != nil {
			t.Fatal(err)
		}
		for range 6 {
			next := slices.DeleteFunc(slices.Clone(all), func(n string) bool {
				return slices.Contains(nodes, n) == (rnd.IntN(6) == 0)
			})
			if len(next) == 0 {
				continue
			}
			planned := Replan(current, Hosts{Nodes: next}, replicas)
			check(t, planned, next, replicas)
			if again := Replan(planned, Hosts{Nodes: next}, replicas); fmt.Sprint(again) != fmt.Sprint(planned) {
				t.Fatalf("seed %d: a plan that is reached is changed again:\n%v\n%v", seed, planned, again)
			}
			rnd.Shuffle(len(next), func(i, j int) { next[i], next[j] = next[j], next[i] })
			if again := Replan(current, Hosts{Nodes: next}, replicas); fmt.Sprint(again) != fmt.Sprint(planned) {
				t.Fatalf("seed %d: the plan depends on the order of the nodes", seed)
			}
			current, nodes = planned, next
		}
	}
}

func TestReplanKeepsTheRecordWithoutNodes(t *testing.T) {
	t.Parallel()
	current := [][]string{{"n1", "n2"}, {"n2", "n1"}}
	if got := Replan(current, Hosts{}, 3); fmt.Sprint(got) != fmt.Sprint(current) {
		t.Fatalf("got %v, want %v", got, current)
	}
}

// One node more or less moves its share and nothing between the others; leaders stay where they can.
func TestReplanOneNode(t *testing.T) {
	t.Parallel()
	nodes := names("n%d", 4)
	current, err := Place(nodes, 64, 3)
	if err != nil {
		t.Fatal(err)
	}
	grown := Replan(current, Hosts{Nodes: append(slices.Clone(nodes), "n5")}, 3)
	if got := newcomers(current, grown); got != 64*3/5 {
		t.Errorf("the fifth node brings %d moves, want %d", got, 64*3/5)
	}
	shrunk := Replan(current, Hosts{Nodes: nodes[:3]}, 3)
	if got, want := newcomers(current, shrunk), 48; got != want {
		t.Errorf("without the fourth node %d replicas move, want %d", got, want)
	}
	changed := 0
	for shard := range grown {
		if grown[shard][0] != current[shard][0] {
			changed++
		}
	}
	if changed > 16 {
		t.Errorf("%d of 64 preferred leaders change for a fifth node, want at most 16", changed)
	}
}
