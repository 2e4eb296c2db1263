package alerts

import (
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// inThreeDomains gives the nodes failure domains, in turn.
func inThreeDomains(d *drill) {
	for i, n := range d.Nodes {
		n.Args = append(n.Args, "--failure-domain", fmt.Sprint("zone-", i%3))
	}
}

// addNode starts one more node, and has it scraped.
func addNode(d *drill) {
	added, err := d.Add()
	d.check(err)
	d.check(added.Start())
	d.check(added.WaitReady(d.Context()))
	d.scrape(d.Nodes...)
}

var operations = []scenario{
	{
		name:  "operations/a-restore-is-held",
		nodes: 1,
		strike: func(d *drill) {
			d.carillon("schedule kept --in 1h --queue q")
			d.carillon("backup timers.backup")
			d.carillon("cancel kept")
			d.carillon("restore timers.backup --hold")
		},
		fires: "RestoreUnfinished",
		mend:  func(d *drill) { d.carillon("restore --release") },
	},
	{
		name:   "operations/a-replacement-has-no-node",
		strike: func(d *drill) { d.carillon("cluster replace n3 --no-wait") },
		fires:  "MovesStuck",
		mend:   func(d *drill) { d.carillon("cluster drain n3 --undo") },
	},
	{
		name:    "operations/a-domain-is-lost",
		nodes:   6,
		prepare: inThreeDomains,
		strike: func(d *drill) {
			d.Nodes[2].Kill()
			d.Nodes[5].Kill()
		},
		fires:   "NodeDown ReplicasNotInSync DomainFailureNotTolerated",
		mayFire: "NodeNotScraped",
		mend:    (*drill).startNodes,
	},
	{
		name:    "operations/a-dead-node-has-no-spare",
		args:    []string{"--replace-dead-after", "10s", "--timeouts", "2"},
		strike:  func(d *drill) { d.n3.Kill() },
		fires:   "NodeDown ReplacementBlocked",
		mayFire: "ReplicasNotInSync NodeNotScraped NodeNotReady",
		mend:    addNode,
	},
	{
		name: "operations/two-processes-have-one-id",
		strike: func(d *drill) {
			twin, err := d.Add()
			d.check(err)
			setOption(twin, "--id", "n2")
			d.check(twin.Start())
		},
		fires: "DuplicateNodeID",
	},
	{
		name: "operations/backups-cannot-be-written",
		prepare: func(d *drill) {
			d.check(os.Mkdir(filepath.Join(d.dir, "backups"), 0o700))
			for _, n := range d.Nodes {
				n.Args = append(n.Args, "--backup-to", filepath.Join(d.dir, "backups"), "--backup-every", "3s")
			}
		},
		strike: func(d *drill) {
			d.check(os.Rename(filepath.Join(d.dir, "backups"), filepath.Join(d.dir, "away")))
			d.check(os.WriteFile(filepath.Join(d.dir, "backups"), nil, 0o600))
		},
		fires: "BackupTooOld BackupFailing",
		mend: func(d *drill) {
			d.check(os.Remove(filepath.Join(d.dir, "backups")))
			d.check(os.MkdirAll(filepath.Join(d.dir, "backups"), 0o700))
		},
	},
	{
		name:  "operations/the-feature-level-is-held",
		nodes: 1,
		args:  []string{"--hold-feature-level", "3", "--timeouts", "3"},
		fires: "UpgradeNotFinalized",
		mend:  func(d *drill) { d.carillon("cluster finalize") },
	},
	{
		name: "operations/only-one-node-has-tls",
		strike: func(d *drill) {
			d.carillon("cert certs --nodes n3")
			d.restart(d.n3, "--tls", filepath.Join(d.dir, "certs", "n3"), "--tls-mode", "allow")
		},
		fires: "StatusListsProblems",
	},
	{
		name:  "operations/a-certificate-runs-out",
		nodes: 1,
		prepare: func(d *drill) {
			d.carillon("cert certs --nodes n1")
			d.n1.Args = append(d.n1.Args, "--tls", filepath.Join(d.dir, "certs", "n1"), "--tls-mode", "allow")
		},
		strike: func(d *drill) { d.carillon("cert certs --nodes n1 --valid 15s") },
		fires:  "CertificateExpires",
		mend:   func(d *drill) { d.carillon("cert certs --nodes n1") },
	},
	{
		name:    "operations/a-clock-is-wrong",
		args:    []string{}, // the program with the clock has few options
		prepare: func(d *drill) { d.n3.Path = *clockedBinary },
		strike:  func(d *drill) { setClock(d, 2*time.Second) },
		fires:   "ClockOff NodeNotReady",
		mend:    func(d *drill) { setClock(d, 0) },
	},
}

// setClock puts the clock of n3 ahead. The file is renamed, so that it is never read half written.
func setClock(d *drill, ahead time.Duration) {
	path := d.n3.Dir + ".clock"
	d.check(os.WriteFile(path+".new", []byte(ahead.String()), 0o600))
	d.check(os.Rename(path+".new", path))
}
