package rebalance

import (
	"fmt"
	"slices"
	"strings"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/shard/ring"
)

// Survival says which failures the cluster would survive now. It goes by the voters that the groups' leaders report and
// that are in sync, because the placement is only a plan. The replicas of the nodes in dataGone do not count. It is nil
// while nodes may be too old to report their groups' voters.
func (r *Rebalancer) Survival(state *metadata.State, reports nodereport.Reports, dataGone []string) *carillonv1.Survival {
	if state.Level < metadata.UpdatesLevel {
		return nil
	}
	groups := groupsInUse(state, reports)
	for _, group := range groups {
		for _, node := range dataGone {
			group.unhealthy[node] = "has lost its data directory"
		}
	}
	return survivalOf(state, groups, r.announcedDomains(state))
}

// announcedDomains has the domains with which the members run, which the metadata has later or, below its level, never.
func (r *Rebalancer) announcedDomains(state *metadata.State) ring.Domains {
	domains := ring.Domains(state.FailureDomains())
	for id, member := range state.Members {
		if process, seen := r.deps.Gossip.Find(id); seen && process.Disk == member.Disk {
			domains[id] = process.FailureDomain
		}
	}
	return domains
}

// groupsInUse is groupViews without a shard that a split is still founding, which has no timers to lose.
func groupsInUse(state *metadata.State, reports nodereport.Reports) []groupView {
	return slices.DeleteFunc(groupViews(state, reports), func(v groupView) bool {
		return v.isShard() && state.Moves[int(v.id)].Founding
	})
}

func survivalOf(state *metadata.State, groups []groupView, domains ring.Domains) *carillonv1.Survival {
	holders := stringset.Filter(state.MemberIDs(), state.HasReplicas)
	survival := &carillonv1.Survival{Domains: domainNames(holders, domains)}
	nodeFailures := bearableFailures(groups, nil)
	if nodeFailures < 1 {
		survival.Summary = "not one more failure"
		survival.Reason = whyNoNodeMayFail(groups)
		return survival
	}
	survival.NodeFailures = int32(nodeFailures)
	survival.Summary = "any one node"
	if nodeFailures > 1 {
		survival.Summary = fmt.Sprintf("any %s nodes", numberWord(nodeFailures))
	}
	if len(survival.Domains) == 0 {
		survival.Summary += "; no failure domains are set"
		return survival
	}
	unlabelled := stringset.Filter(holders, func(node string) bool { return domains[node] == "" })
	switch domainFailures := bearableFailures(groups, domains); {
	case len(unlabelled) > 0:
		survival.Summary += "; perhaps not the loss of a domain"
		survival.Reason = "--failure-domain is not set on " + strings.Join(unlabelled, ", ")
	case domainFailures < 1:
		survival.Summary += "; not the loss of a domain"
		survival.Reason = whyNoDomainMayFail(state, groups, domains)
	default:
		survival.DomainFailures = int32(domainFailures)
		survival.Summary += fmt.Sprintf("; any %s of %d domains", numberWord(domainFailures), len(survival.Domains))
	}
	return survival
}

// bearableFailures is how many domains may fail, whichever they are, so that all groups keep their majority. Without
// domains it counts nodes. It is -1 if a group has no majority now.
func bearableFailures(groups []groupView, domains ring.Domains) int {
	var bearable []int
	for _, group := range groups {
		failures := -1
		for left := group.inSync(); group.hasMajority(left); failures++ {
			worst := slices.MaxFunc(left, func(a, b string) int {
				return domains.Neighbours(a, left) - domains.Neighbours(b, left)
			})
			left = stringset.Filter(left, func(node string) bool { return !domains.Same(node, worst) })
		}
		bearable = append(bearable, failures)
	}
	return slices.Min(bearable)
}

func whyNoNodeMayFail(groups []groupView) string {
	if reason := whyNoMajority(groups); reason != "" {
		return reason
	}
	weak := groupsWhere(groups, func(v *groupView) bool { return !v.hasMajority(v.inSync()[1:]) })
	cause := votersOutOfSync(weak)
	if cause == "" {
		cause = "that takes three nodes and three copies"
	}
	return fmt.Sprintf("no replica to spare in %s (%s)", nameGroups(weak), cause)
}

// whyNoMajority names the groups that have no leader, or no majority in sync. It is empty if there are none.
func whyNoMajority(groups []groupView) string {
	if lost := groupsWhere(groups, func(v *groupView) bool { return v.leader == "" }); len(lost) > 0 {
		return "no leader in " + nameGroups(lost)
	}
	if lost := groupsWhere(groups, func(v *groupView) bool { return !v.hasMajority(v.inSync()) }); len(lost) > 0 {
		return fmt.Sprintf("no majority in sync in %s (%s)", nameGroups(lost), votersOutOfSync(lost))
	}
	return ""
}

// whyNoDomainMayFail names the domain whose loss would stop most groups, and why they depend on it.
func whyNoDomainMayFail(state *metadata.State, groups []groupView, domains ring.Domains) string {
	var worst string
	var stopped []groupView
	for _, name := range domainNames(state.MemberIDs(), domains) {
		dependent := groupsWhere(groups, func(v *groupView) bool {
			return !v.hasMajority(stringset.Filter(v.inSync(), func(node string) bool { return domains[node] != name }))
		})
		if len(dependent) > len(stopped) {
			worst = name
			stopped = dependent
		}
	}
	hosts := hostsOf(state, anyNode, nil)
	cause := votersOutOfSync(stopped)
	switch {
	case !domains.Protect(hosts, state.ReplicationFactor):
		cause = "add nodes in another domain"
	case state.Level < metadata.DomainsLevel:
		cause = fmt.Sprintf("replicas follow domains from feature level %d on", metadata.DomainsLevel)
	case cause == "":
		cause = "replicas are being moved"
	}
	return fmt.Sprintf("losing %s would stop %s (%s)", worst, nameGroups(stopped), cause)
}

// votersOutOfSync names the voters that some of the groups cannot count on, each with one reason.
func votersOutOfSync(groups []groupView) string {
	reasons := map[string]string{}
	for _, group := range groups {
		for _, node := range stringset.Minus(group.servers.GetVoters(), group.inSync()) {
			reasons[node] = group.unhealthy[node]
		}
	}
	var named []string
	for _, node := range stringset.Keys(reasons) {
		named = append(named, node+" "+reasons[node])
	}
	return strings.Join(named, "; ")
}

func groupsWhere(groups []groupView, holds func(*groupView) bool) []groupView {
	return slices.DeleteFunc(slices.Clone(groups), func(v groupView) bool { return !holds(&v) })
}

// nameGroups is short even for many, as in "shard 3" or "12 shards and the metadata group".
func nameGroups(groups []groupView) string {
	var names []string
	shards := groupsWhere(groups, (*groupView).isShard)
	if len(shards) == 1 {
		names = append(names, fmt.Sprint("shard ", shards[0].id))
	} else if len(shards) > 1 {
		names = append(names, fmt.Sprint(len(shards), " shards"))
	}
	if len(shards) < len(groups) {
		names = append(names, "the metadata group")
	}
	return strings.Join(names, " and ")
}

// domainNames lists the domains that some nodes are in, sorted.
func domainNames(nodes []string, domains ring.Domains) []string {
	names := map[string]bool{}
	for _, node := range nodes {
		names[domains[node]] = true
	}
	return stringset.Without(stringset.Keys(names), "")
}

func numberWord(n int) string {
	switch n {
	case 1:
		return "one"
	case 2:
		return "two"
	}
	return fmt.Sprint(n)
}
