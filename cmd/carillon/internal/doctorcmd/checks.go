package doctorcmd

import (
	"slices"
	"strings"
)

// check judges one item of the checklist. It adds its findings to the outcome, and returns what it has seen if all is well.
type check struct {
	name  string
	needs need
	run   func(f *facts, o *outcome) (summary string)
}

// need is a set of facts without which a check is unknown.
type need int

const (
	needsStatus need = 1 << iota
	needsMetadata
	needsCheckups
)

// checks are in the order of the output. Their names are a released interface.
var checks = []check{
	{"availability", needsStatus, checkAvailability},
	{"nodes", needsStatus, checkNodes},
	{"replicas", needsMetadata, checkReplicas},
	{"moves", needsMetadata, checkMoves},
	{"domains", needsMetadata | needsCheckups, checkDomains},
	{"versions", needsMetadata, checkVersions},
	{"bootstrap", needsCheckups, checkBootstrap},
	{"tls", needsCheckups, checkTLS},
	{"certificates", needsCheckups, checkCertificates},
	{"tokens", needsCheckups, checkTokens},
	{"clocks", needsCheckups, checkClocks},
	{"memory", needsCheckups, checkMemory},
	{"disk", needsCheckups, checkDisk},
	{"far-timers", needsCheckups, checkFarTimers},
	{"flush", needsCheckups, checkFlush},
	{"open-files", needsCheckups, checkOpenFiles},
	{"backups", needsMetadata, checkBackups},
	{"monitoring", needsCheckups, checkMonitoring},
}

func checkNames() []string {
	var names []string
	for _, c := range checks {
		names = append(names, c.name)
	}
	return names
}

// judge runs all checks but the skipped ones.
func judge(f *facts, skip []string) report {
	result := report{ClusterID: f.status.ClusterID}
	for _, c := range checks {
		if !slices.Contains(skip, c.name) {
			o := c.judge(f)
			result.Checks = append(result.Checks, o)
			result.Result = max(result.Result, o.Result)
		}
	}
	return result
}

func (c check) judge(f *facts) outcome {
	o := outcome{Name: c.name}
	switch {
	case c.needs&needsMetadata != 0 && !f.knowsCluster():
		o.Result = unknown
		o.Summary = f.status.NodeID + " does not have the cluster's metadata"
	case c.needs&needsCheckups != 0 && len(f.nodes) == 0:
		o.Result = unknown
		o.Summary = f.status.NodeID + " runs a version that cannot tell"
	default:
		summary := c.run(f, &o)
		if len(o.Findings) > 0 {
			break
		}
		o.Summary = summary
		if c.needs&needsCheckups != 0 && len(f.silent) > 0 {
			o.Summary += " (not checked: " + strings.Join(f.silent, ", ") + ")"
		}
	}
	return o
}

// unreachable is the report if no node answers.
func unreachable() report {
	o := outcome{Name: checks[0].name}
	o.add(finding{
		Severity: critical,
		Problem:  "no node answers",
		Remedy: "Give --addr the addresses of all nodes, and --tls if they use it. If no node runs, start them. " +
			"If all disks are lost, see docs/operations/backup.md#recover-from-a-total-loss.",
		Docs: "docs/operations/troubleshooting.md#a-client-cannot-connect",
	})
	return report{Result: critical, Checks: []outcome{o}}
}
