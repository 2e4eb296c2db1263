package ring

import "slices"

// Domains has the failure domain of each node. A node without one counts as a domain of its own.
type Domains map[string]string

// Same reports whether two nodes fail together.
func (d Domains) Same(a, b string) bool { return a == b || d[a] != "" && d[a] == d[b] }

// Neighbours counts the other nodes of a list that are in a node's domain.
func (d Domains) Neighbours(node string, among []string) (count int) {
	for _, other := range among {
		if other != node && d.Same(node, other) {
			count++
		}
	}
	return count
}

// Limit is how many replicas of a group one domain must hold, if the group is spread over the nodes as widely as
// possible. Three replicas have the limit 1 in three domains, and 2 in two.
func (d Domains) Limit(nodes []string, replicas int) int {
	want := min(replicas, len(nodes))
	if want < 1 {
		return 0
	}
	// The widest choice takes the first node of each domain, then the second of each, and so on.
	places := make([]int, len(nodes))
	for i, node := range nodes {
		places[i] = 1 + d.Neighbours(node, nodes[:i])
	}
	slices.Sort(places)
	return places[want-1]
}

// Protect reports whether a group can be placed on the nodes so that it keeps its majority without any one domain.
func (d Domains) Protect(nodes []string, replicas int) bool {
	return 2*d.Limit(nodes, replicas) < min(replicas, len(nodes))
}

// Choose picks the nodes of one group so that no domain exceeds the Limit. Earlier nodes are preferred.
func (d Domains) Choose(nodes []string, replicas int) (chosen []string) {
	limit := d.Limit(nodes, replicas)
	for _, node := range nodes {
		if len(chosen) < replicas && d.Neighbours(node, chosen) < limit {
			chosen = append(chosen, node)
		}
	}
	return chosen
}
