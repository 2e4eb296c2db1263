package ring

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
)

// randomDomains puts nodes into up to so many domains of any size, and leaves a few without one.
func randomDomains(random *rand.Rand, nodes []string, most int) Domains {
	domains, count := Domains{}, 1+random.IntN(most)
	for _, node := range nodes {
		if random.IntN(12) > 0 {
			domains[node] = fmt.Sprint("zone-", random.IntN(count))
		}
	}
	return domains
}

// subsets lists all ways to pick so many of the nodes.
func subsets(nodes []string, size int) (sets [][]string) {
	if size == 0 {
		return [][]string{nil}
	}
	for i := range nodes {
		for _, rest := range subsets(nodes[i+1:], size-1) {
			sets = append(sets, append(rest, nodes[i]))
		}
	}
	return sets
}

// largestShare is how many of the nodes one failure takes at worst. It shares no code with the planner.
func largestShare(nodes []string, domains Domains) int {
	largest, shares := 1, map[string]int{}
	for _, node := range nodes {
		if domain := domains[node]; domain != "" {
			shares[domain]++
			largest = max(largest, shares[domain])
		}
	}
	return largest
}

// widestSets tries all sets of replicas, and returns those whose largest share is the least.
func widestSets(nodes []string, domains Domains, replicas int) (sets [][]string, share int) {
	sets, share = subsets(nodes, min(replicas, len(nodes))), replicas
	for _, set := range sets {
		share = min(share, largestShare(set, domains))
	}
	return slices.DeleteFunc(sets, func(set []string) bool { return largestShare(set, domains) > share }), share
}

// A cluster grows, shrinks, is labelled anew, splits and changes its replication factor. After each change no shard is
// more crowded than any choice of nodes would have to be.
func TestReplanSpreadsOverDomains(t *testing.T) {
	t.Parallel()
	all := names("n%d", 10)
	for seed := range uint64(150) {
		random := rand.New(rand.NewPCG(seed, 4))
		hosts, replicas := Hosts{Nodes: all[:1+random.IntN(len(all))]}, 3
		current := Replan(make([][]string, 1+random.IntN(24)), hosts, replicas)
		for range 8 {
			switch random.IntN(6) {
			case 0, 1:
				hosts.Domains = randomDomains(random, all, 6)
			case 2, 3:
				random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
				hosts.Nodes = slices.Clone(all[:1+random.IntN(len(all))])
			case 4:
				current = append(current, nil)
			case 5:
				replicas = 1 + 2*random.IntN(3)
			}
			planned := Replan(current, hosts, replicas)
			sets, least := widestSets(hosts.Nodes, hosts.Domains, replicas)
			for shard, nodes := range planned {
				distinct := slices.Compact(slices.Sorted(slices.Values(nodes)))
				isHost := func(node string) bool { return slices.Contains(hosts.Nodes, node) }
				if len(distinct) != len(sets[0]) || len(slices.DeleteFunc(distinct, isHost)) > 0 ||
					largestShare(nodes, hosts.Domains) > least {
					t.Fatalf("seed %d: shard %d is on %v, but %v would do: %v", seed, shard, nodes, sets[0], hosts)
				}
			}
			if got, want := hosts.Domains.Protect(hosts.Nodes, replicas), 2*least < len(sets[0]); got != want {
				t.Fatalf("seed %d: Protect is %v for %d replicas on %v", seed, got, replicas, hosts)
			}
			if again := Replan(planned, hosts, replicas); !reflect.DeepEqual(again, planned) {
				t.Fatalf("seed %d: a plan that is reached is changed again:\n%v\n%v", seed, planned, again)
			}
			reversed := Hosts{Nodes: slices.Clone(hosts.Nodes), Domains: hosts.Domains}
			slices.Reverse(reversed.Nodes)
			if again := Replan(current, reversed, replicas); !reflect.DeepEqual(again, planned) {
				t.Fatalf("seed %d: the plan depends on the order of the nodes", seed)
			}
			current = planned
		}
	}
}

// unevenness is the sum of the squares of the nodes' counts, which is least for the most even map.
func unevenness(placed [][]string) (sum int) {
	counts := map[string]int{}
	for _, node := range slices.Concat(placed...) {
		counts[node]++
	}
	for count := range maps.Values(counts) {
		sum += count * count
	}
	return sum
}

// In small clusters the plan is compared with all maps that respect the domains: none is more even, and none that is as
// even copies less.
func TestReplanOverDomainsIsTheBestMap(t *testing.T) {
	t.Parallel()
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 5))
		all := names("n%d", 7)
		current := make([][]string, 1+random.IntN(3))
		for shard := range current {
			random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
			current[shard] = slices.Clone(all[:2+random.IntN(2)])
		}
		hosts := Hosts{Nodes: all[:4+random.IntN(3)], Domains: randomDomains(random, all, 4)}
		planned := Replan(current, hosts, 3)
		got := []int{unevenness(planned), newcomers(current, planned)}
		sets, _ := widestSets(hosts.Nodes, hosts.Domains, 3)
		var try func(other [][]string)
		try = func(other [][]string) {
			if len(other) < len(current) {
				for _, set := range sets {
					try(append(other, set))
				}
			} else if better := []int{unevenness(other), newcomers(current, other)}; slices.Compare(better, got) < 0 {
				t.Fatalf("seed %d: from %v on %v\ngot  %v %v\nbest %v %v", seed, current, hosts, planned, got, other, better)
			}
		}
		try(nil)
	}
}

// While nodes are down, a shard takes running nodes even if that crowds a domain. The plan is stable meanwhile, and is
// spread again when they are back.
func TestReplanOverDomainsWhileNodesAreDown(t *testing.T) {
	t.Parallel()
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 6))
		nodes, replicas := names("n%d", 7+random.IntN(3)), 3+2*random.IntN(2)
		hosts := Hosts{Nodes: nodes, Domains: randomDomains(random, nodes, 5)}
		current := Replan(make([][]string, 1+random.IntN(24)), hosts, replicas)
		random.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
		hosts.Down = nodes[:1+random.IntN(2)]
		if same := Replan(current, hosts, replicas); !reflect.DeepEqual(same, current) {
			t.Fatalf("seed %d: replicas move only because %v are down", seed, hosts.Down)
		}

		current = append(current, nil)
		hosts.Domains = randomDomains(random, nodes, 5)
		next := Replan(current, hosts, replicas)
		_, least := widestSets(nodes[len(hosts.Down):], hosts.Domains, replicas)
		for shard, placed := range next {
			gotOne := slices.ContainsFunc(hosts.Down, func(node string) bool {
				return slices.Contains(placed, node) && !slices.Contains(current[shard], node)
			})
			if gotOne || largestShare(placed, hosts.Domains) > least {
				t.Fatalf("seed %d: shard %d goes from %v to %v on %v", seed, shard, current[shard], placed, hosts)
			}
		}
		if again := Replan(next, hosts, replicas); !reflect.DeepEqual(again, next) {
			t.Fatalf("seed %d: the plan is not stable: %v, then %v", seed, next, again)
		}
		hosts.Down = nil
		_, least = widestSets(nodes, hosts.Domains, replicas)
		for shard, placed := range Replan(next, hosts, replicas) {
			if largestShare(placed, hosts.Domains) > least {
				t.Fatalf("seed %d: shard %d stays on %v: %v", seed, shard, placed, hosts)
			}
		}
	}
}

func TestSixNodesInThreeDomainsHaveEvenShares(t *testing.T) {
	t.Parallel()
	nodes := names("n%d", 6)
	current, err := Place(nodes, 256, 3)
	if err != nil {
		t.Fatal(err)
	}
	domains := Domains{"n1": "a", "n2": "a", "n3": "b", "n4": "b", "n5": "c", "n6": "c"}
	check(t, Replan(current, Hosts{Nodes: nodes, Domains: domains}, 3), nodes, 3)
}
