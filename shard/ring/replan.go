package ring

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// Hosts are the nodes over which replicas are spread.
type Hosts struct {
	Nodes []string
	// Down are those of them that do not run. A copy to such a node would wait until it is back, so it gets a new replica
	// only if every running node has one of that shard, even if that crowds a domain. It loses none just for being down.
	Down    []string
	Domains Domains
}

// Replan moves the recorded map to the hosts there are now, with the least moves: replicas on hosts stay unless their
// domain has too many of the shard, holes go to the node with the fewest, and then replicas move only while that brings
// two nodes closer that differ by more than one. Preferred leaders stay as well, as far as their counts can differ by at
// most one. Without nodes the recorded map stays as it is.
//
// The result names where the shards should be; reaching it one change at a time is the caller's work.
func Replan(current [][]string, hosts Hosts, replicas int) [][]string {
	nodes := slices.Compact(slices.Sorted(slices.Values(hosts.Nodes)))
	if len(nodes) == 0 || replicas < 1 {
		next := make([][]string, len(current))
		for shard := range current {
			next[shard] = slices.Clone(current[shard])
		}
		return next
	}
	p := newPlan(current, nodes)
	for _, node := range hosts.Down {
		p.down[node] = true
	}
	p.domains = hosts.Domains
	p.limit = hosts.Domains.Limit(nodes, replicas)
	want := min(replicas, len(nodes))
	p.shrink(want)
	p.fill(want)
	p.spread()
	p.even()
	p.lead()
	return p.shards
}

// plan is the map in the making.
type plan struct {
	nodes []string
	// record is the map as it was.
	record, shards [][]string
	// count is the number of replicas of each node, leads that of the shards that it should lead.
	count, leads map[string]int
	down         map[string]bool
	domains      Domains
	// limit is how many replicas of a shard a domain should hold at most.
	limit int
}

// newPlan keeps what is alive of the recorded map, in its order.
func newPlan(current [][]string, nodes []string) *plan {
	p := &plan{
		nodes: nodes, record: current, shards: make([][]string, len(current)),
		count: map[string]int{}, leads: map[string]int{}, down: map[string]bool{},
	}
	for shard, replicas := range current {
		p.shards[shard] = make([]string, 0, len(replicas)+1)
		for _, node := range replicas {
			if _, alive := slices.BinarySearch(nodes, node); alive && !slices.Contains(p.shards[shard], node) {
				p.shards[shard] = append(p.shards[shard], node)
				p.count[node]++
			}
		}
	}
	return p
}

// shrink drops the replicas above want from the nodes that are down, then from crowded domains, then from the nodes that
// have most. A preferred leader that runs stays.
func (p *plan) shrink(want int) {
	for shard, replicas := range p.shards {
		for len(replicas) > want {
			spare := replicas[1:]
			if p.down[replicas[0]] {
				spare = replicas
			}
			drop := slices.MaxFunc(spare, func(a, b string) int { return p.compare(shard, a, b) })
			p.count[drop]--
			replicas = slices.DeleteFunc(replicas, func(n string) bool { return n == drop })
			p.shards[shard] = replicas
		}
	}
}

// fill gives each shard the replicas that it lacks, those that lack most first: they have the least choice.
func (p *plan) fill(want int) {
	order := make([]int, len(p.shards))
	for shard := range order {
		order[shard] = shard
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(len(p.shards[a]), len(p.shards[b])) })
	for _, shard := range order {
		for len(p.shards[shard]) < want {
			least := p.bestNewcomer(shard)
			p.shards[shard] = append(p.shards[shard], least)
			p.count[least]++
		}
	}
}

// bestNewcomer picks, of the nodes without a replica of the shard, the one that should get the next. There must be one.
func (p *plan) bestNewcomer(shard int) string {
	free := slices.DeleteFunc(slices.Clone(p.nodes), func(node string) bool { return slices.Contains(p.shards[shard], node) })
	return slices.MinFunc(free, func(a, b string) int { return p.compare(shard, a, b) })
}

// crowding is by how much a node's domain is over the limit, if the node has a replica of the shard.
func (p *plan) crowding(shard int, node string) int {
	return max(0, p.domains.Neighbours(node, p.shards[shard])+1-p.limit)
}

// spread moves replicas out of the domains that are over the limit, as long as a running node is less crowded.
func (p *plan) spread() {
	for shard, replicas := range p.shards {
		for len(replicas) < len(p.nodes) {
			from := slices.MaxFunc(replicas, func(a, b string) int {
				return cmp.Or(cmp.Compare(p.crowding(shard, a), p.crowding(shard, b)), p.compare(shard, a, b))
			})
			if p.crowding(shard, from) == 0 {
				break
			}
			to := p.bestNewcomer(shard)
			if p.down[to] || p.crowding(shard, to) >= p.crowding(shard, from) {
				break
			}
			p.apply(move{shard: shard, from: from, to: to})
		}
	}
}

// compare puts the node first that should rather have a replica of the shard.
func (p *plan) compare(shard int, a, b string) int {
	switch {
	case p.down[a] && !p.down[b]:
		return 1
	case p.down[b] && !p.down[a]:
		return -1
	}
	return cmp.Or(
		cmp.Compare(p.crowding(shard, a), p.crowding(shard, b)),
		cmp.Compare(p.count[a], p.count[b]),
		rank(shard, a, b),
	)
}

// even moves replicas, each time along the cheapest chain of moves from a node that has too many to one with at least two
// fewer, until there is no such chain. Without domains the counts then differ by at most one, because the one node is in
// more shards than the other.
func (p *plan) even() {
	for {
		moves := p.nextChain()
		if moves == nil {
			return
		}
		for _, m := range moves {
			p.apply(m)
		}
	}
}

func (p *plan) apply(m move) {
	p.shards[m.shard][slices.Index(p.shards[m.shard], m.from)] = m.to
	p.count[m.from]--
	p.count[m.to]++
}

// move takes the replica of a shard from a node to another. Its cost is what it adds to the data that must be copied: 1
// for a replica that stands in the record, 0 for one that this plan has added, -1 if the record is restored.
type move struct {
	shard, cost int
	// leads: the replica is the preferred leader.
	leads    bool
	from, to string
}

// moves finds the cheapest move between each pair of nodes, by their places in nodes; a replica that is not the
// preferred leader goes first. No move takes a domain over the limit. A move that does not exist has shard -1.
func (p *plan) moves() [][]move {
	best := make([][]move, len(p.nodes))
	for i := range best {
		best[i] = slices.Repeat([]move{{shard: -1}}, len(p.nodes))
	}
	has, had, full := make([]bool, len(p.nodes)), make([]bool, len(p.nodes)), make([]bool, len(p.nodes))
	for shard, replicas := range p.shards {
		for i, node := range p.nodes {
			has[i], had[i] = slices.Contains(replicas, node), slices.Contains(p.record[shard], node)
			full[i] = p.crowding(shard, node) > 0
		}
		for from, node := range p.nodes {
			for to := range p.nodes {
				if !has[from] || has[to] || p.down[p.nodes[to]] || full[to] && !p.domains.Same(node, p.nodes[to]) {
					continue
				}
				m := move{shard: shard, leads: replicas[0] == node, from: node, to: p.nodes[to]}
				if had[from] {
					m.cost++
				}
				if had[to] {
					m.cost--
				}
				if old := &best[from][to]; old.shard < 0 || m.cost < old.cost || m.cost == old.cost && old.leads && !m.leads {
					*old = m
				}
			}
		}
	}
	return best
}

// nextChain finds a chain of moves from the fullest nodes that have one. The nodes of a small domain may have to stay
// fuller than all others. It returns nil when the counts are as even as they can be.
func (p *plan) nextChain() []move {
	var counts []int
	low := len(p.shards)
	for _, node := range p.nodes {
		if !p.down[node] {
			low = min(low, p.count[node])
		}
		counts = append(counts, p.count[node])
	}
	counts = slices.DeleteFunc(counts, func(count int) bool { return count-low <= 1 })
	if len(counts) == 0 {
		return nil
	}
	slices.Sort(counts)
	moves := p.moves()
	for _, high := range slices.Backward(slices.Compact(counts)) {
		if chain := p.cheapest(moves, high); chain != nil {
			return chain
		}
	}
	return nil
}

// cheapest finds the chain with the least cost from a node with so many replicas to one with at least two fewer, by
// relaxing. It returns nil if there is none.
//
// Of equally cheap chains it takes the shortest. That one never brings a shard into a domain twice, which each move alone
// may do but not both: the first move could go straight to the target of the second.
func (p *plan) cheapest(moves [][]move, high int) (chain []move) {
	distance, through := map[string]int{}, map[string]move{}
	for _, node := range p.nodes {
		if p.count[node] == high {
			distance[node] = 0
		}
	}
	// A chain has at most one move per node; the limit keeps a mistake here from looping.
	for changed, round := true, 0; changed && round < len(p.nodes); round++ {
		changed = false
		for _, row := range moves {
			for _, m := range row {
				start, reached := distance[m.from]
				if m.shard < 0 || !reached {
					continue
				}
				end := start + m.cost*len(p.nodes) + 1
				if known, reached := distance[m.to]; !reached || end < known {
					distance[m.to] = end
					through[m.to] = m
					changed = true
				}
			}
		}
	}
	targets := slices.DeleteFunc(slices.Clone(p.nodes), func(node string) bool {
		_, reached := through[node]
		return !reached || p.count[node] > high-2
	})
	if len(targets) == 0 {
		return nil
	}
	nearest := slices.MinFunc(targets, func(a, b string) int { return cmp.Compare(distance[a], distance[b]) })
	for m, more := through[nearest]; more && len(chain) < len(p.nodes); m, more = through[m.from] {
		chain = append(chain, m)
	}
	return chain
}

// lead makes the numbers of preferred leaders differ by at most one, by swapping inside the lists along the shortest
// chain from a node that leads too many. With even replicas such a chain always exists.
func (p *plan) lead() {
	for _, replicas := range p.shards {
		p.leads[replicas[0]]++
	}
	for {
		moved := false
		byLeads := slices.Clone(p.nodes)
		slices.SortStableFunc(byLeads, func(a, b string) int { return cmp.Compare(p.leads[b], p.leads[a]) })
		for _, node := range byLeads {
			moved = p.passOn(node)
			if moved {
				break
			}
		}
		if !moved {
			return
		}
	}
}

// passOn takes one preferred leadership from the node, down a chain that ends at a node with at least two fewer.
func (p *plan) passOn(from string) bool {
	type step struct {
		shard, before int
		node          string
	}
	steps := []step{{-1, -1, from}}
	seen := map[string]bool{from: true}
	for i := 0; i < len(steps); i++ {
		if p.leads[steps[i].node] <= p.leads[from]-2 {
			p.leads[from]--
			p.leads[steps[i].node]++
			for at := i; steps[at].before >= 0; at = steps[at].before {
				replicas := p.shards[steps[at].shard]
				other := slices.Index(replicas, steps[at].node)
				replicas[0], replicas[other] = replicas[other], replicas[0]
			}
			return true
		}
		for shard, replicas := range p.shards {
			if replicas[0] != steps[i].node {
				continue
			}
			for _, node := range replicas[1:] {
				if !seen[node] {
					seen[node] = true
					steps = append(steps, step{shard, i, node})
				}
			}
		}
	}
	return false
}

// rank orders nodes of equal load for a shard; it spreads ties without depending on order or names.
func rank(shard int, a, b string) int {
	weight := func(node string) uint64 {
		return xxhash.Sum64(append(binary.BigEndian.AppendUint64(nil, uint64(shard)), node...))
	}
	return cmp.Or(cmp.Compare(weight(a), weight(b)), cmp.Compare(a, b))
}
