package doctorcmd

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/node/archive"
)

// fitCluster returns the facts of three nodes that pass the whole checklist.
func fitCluster() *facts {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	f := &facts{
		askedAt:    now,
		answeredAt: now,
		tokens:     []client.Token{{Name: "shop", Roles: []string{"schedule"}}},
		status: client.ClusterStatus{
			ClusterID: "c1", NodeID: "n1", Now: now, Ready: true, DirectoryLeader: "n1",
			Members: 3, Shards: 2, Copies: 6, CopiesWhole: 6, Level: 4,
			Backups:  &client.BackupStatus{Every: time.Hour, Last: now.Add(-time.Hour)},
			Survives: client.Survival{NodeFailures: 1, DomainFailures: 1, Domains: []string{"a", "b", "c"}},
		},
	}
	for _, id := range []string{"n1", "n2", "n3"} {
		f.members = append(f.members, client.Member{ID: id, Alive: true, Version: "v2"})
		f.nodes = append(f.nodes, client.NodeCheckup{
			Node: id, Hostname: id, Scraped: true, BootstrapExpect: 3, ClusterIDPinned: true, Timeouts: 1,
			Exposed: true, TLSMode: "require", CertificateLeft: 1000 * time.Hour, AuthRequired: true,
			ClockGuard:      500 * time.Millisecond,
			MemoryUsedBytes: 100 << 20, MemoryLimitBytes: 1000 << 20, MemoryLimitSource: "cgroup",
			DiskFreeBytes: 20 << 30, DiskReserveBytes: 1 << 30,
			FarMemoryBytes: 50 << 20, FarBudgetBytes: 125 << 20, FarDiskBytes: 10 << 30,
			Flushes: 1000, FlushMedian: time.Millisecond, FlushP99: 5 * time.Millisecond, LeaderLease: 400 * time.Millisecond,
			OpenFiles: 100, OpenFilesLimit: 65535,
		})
	}
	return f
}

// results returns the checks that are not ok.
func results(r report) map[string]severity {
	found := map[string]severity{}
	for _, check := range r.Checks {
		if check.Result != ok {
			found[check.Name] = check.Result
		}
	}
	return found
}

// A flaw is found by its own check and by no other.
type flaw struct {
	check string
	want  severity
	text  string
	apply func(f *facts, n2 *client.NodeCheckup)
}

type node = client.NodeCheckup

var flaws = []flaw{
	{"availability", critical, "is held", func(f *facts, _ *node) { f.status.Ready, f.status.NotReady = false, "is held" }},
	{"availability", critical, "metadata group", func(f *facts, _ *node) { f.status.DirectoryLeader = "" }},
	{"nodes", critical, "n3: down", func(f *facts, _ *node) { f.members[2].Alive = false }},
	{"nodes", warning, "n2: not ready: lags", func(_ *facts, n *node) { n.NotReady = "lags" }},
	{"nodes", warning, "n2: cannot reach", func(f *facts, _ *node) {
		f.status.Troubles = []client.ReplicaTrouble{{Node: "n2", Shard: ofNode, Reason: "cannot reach n3"}}
	}},
	{"nodes", warning, "no spare", func(f *facts, _ *node) {
		f.status.DeadNodes = []client.DeadNode{{Node: "n3", Reason: "no spare", Blocked: true}}
	}},
	{"replicas", critical, "cluster copies 3", func(f *facts, _ *node) {
		f.status.Copies, f.status.CopiesWhole = 2, 2
	}},
	{"replicas", warning, "5 of 6", func(f *facts, _ *node) { f.status.CopiesWhole = 5 }},
	{"replicas", critical, "has failed: damaged", func(f *facts, _ *node) {
		f.status.Troubles = []client.ReplicaTrouble{{Node: "n2", Failed: true, Reason: "damaged"}}
	}},
	{"replicas", critical, "is damaged Fix: Keep the data directory", func(f *facts, _ *node) {
		f.status.Copies, f.status.CopiesWhole = 2, 1
		f.status.Troubles = []client.ReplicaTrouble{{Node: "n2", Failed: true, Reason: "far-timer store is damaged"}}
	}},
	{"moves", note, "1 move", func(f *facts, _ *node) { f.status.Moves = make([]client.ReplicaMove, 1) }},
	{"moves", warning, "no progress for 1h", func(f *facts, n *node) {
		f.status.Moves, n.MovesStalled = make([]client.ReplicaMove, 1), time.Hour
	}},
	{"domains", note, "--failure-domain", func(f *facts, _ *node) { f.status.Survives.Domains = nil }},
	{"domains", warning, "--failure-domain", func(f *facts, _ *node) { f.status.Survives.Domains, f.status.Members = nil, 6 }},
	{"domains", warning, "loss of a domain", func(f *facts, _ *node) { f.status.Survives.DomainFailures = 0 }},
	{"domains", warning, "n1, n2: these nodes share", func(_ *facts, n *node) { n.Hostname = "n1" }},
	{"versions", warning, "v1, v2", func(f *facts, _ *node) { f.members[0].Version = "v1" }},
	{"versions", warning, "finalize", func(f *facts, _ *node) { f.status.LevelHeld = true }},
	{"versions", warning, "n3: not checked", func(f *facts, _ *node) { f.nodes, f.silent = f.nodes[:2], []string{"n3"} }},
	{"bootstrap", warning, "--cluster-id c1", func(_ *facts, n *node) { n.ClusterIDPinned = false }},
	{"bootstrap", note, "not pinned", func(_ *facts, n *node) { n.ClusterIDPinned, n.BootstrapExpect = false, 0 }},
	{"tls", critical, "n2: no TLS", func(_ *facts, n *node) { n.TLSMode = "" }},
	{"tls", warning, "--tls-mode prefer", func(_ *facts, n *node) { n.TLSMode, n.Exposed = "prefer", false }},
	{"certificates", warning, "expires in 41d", func(_ *facts, n *node) { n.CertificateExpiresSoon = true }},
	{"certificates", critical, "expired 1h ago", func(_ *facts, n *node) {
		n.CertificateExpiresSoon, n.CertificateLeft = true, -time.Hour
	}},
	{"tokens", critical, "no --auth", func(_ *facts, n *node) { n.AuthRequired = false }},
	{"tokens", note, "only admin", func(f *facts, _ *node) { f.tokens[0].Revoked = true }},
	{"tokens", note, "shop expires in 1h", func(f *facts, _ *node) { f.tokens[0].Expires = f.status.Now.Add(time.Hour) }},
	{"clocks", warning, "300ms off", func(_ *facts, n *node) { n.ClockOffset = -300 * time.Millisecond }},
	{"clocks", critical, "1h off", func(_ *facts, n *node) { n.ClockOffset = time.Hour }},
	{"clocks", critical, "test clock", func(_ *facts, n *node) { n.TestClock = true }},
	{"clocks", warning, "by 1m", func(f *facts, _ *node) { f.status.Now = f.status.Now.Add(-time.Minute) }},
	{"memory", note, "no memory limit", func(_ *facts, n *node) { n.MemoryLimitBytes = 0 }},
	{"memory", warning, "65% of its 1,000 MiB", func(_ *facts, n *node) { n.MemoryUsedBytes = 650 << 20 }},
	{"memory", critical, "refuses", func(f *facts, n *node) {
		n.MemoryLow = true
		f.status.Troubles = []client.ReplicaTrouble{{Node: "n2", Shard: ofNode, Topic: "memory"}}
	}},
	{"disk", warning, "1,536 MiB free", func(_ *facts, n *node) { n.DiskFreeBytes = 1536 << 20 }},
	{"disk", critical, "5 MiB free", func(_ *facts, n *node) { n.DiskFreeBytes = 5 << 20 }},
	{"disk", critical, "tmpfs", func(_ *facts, n *node) { n.VolatileFileSystem = "tmpfs" }},
	{"disk", warning, "less than the 30 GiB of its far timers", func(_ *facts, n *node) { n.FarDiskBytes = 30 << 30 }},
	{"far-timers", critical, "due 1m ago, and no memory to load them", func(_ *facts, n *node) {
		n.LoadStalled, n.LoadLag = true, time.Minute
	}},
	{"far-timers", critical, "due 1m ago Fix: Wait", func(f *facts, n *node) {
		n.LoadLag = time.Minute
		f.status.Troubles = []client.ReplicaTrouble{{Node: "n2", Shard: ofNode, Topic: "far-timers"}}
	}},
	{"far-timers", warning, "fails to move", func(_ *facts, n *node) { n.SpillsFailing = true }},
	{"far-timers", warning, "found damage", func(_ *facts, n *node) { n.FarDamageFound = 1 }},
	{"far-timers", warning, "300 MiB of its 1,000 MiB, because --far-timer-memory is off", func(_ *facts, n *node) {
		n.FarMemoryBytes, n.FarBudgetBytes = 300<<20, -1
	}},
	{"far-timers", warning, "because --far-timer-memory is 600 MiB", func(_ *facts, n *node) {
		n.FarMemoryBytes, n.FarBudgetBytes = 300<<20, 600<<20
	}},
	{"far-timers", warning, "is 800 MiB, but the node refuses new timers at 70% of its 1,000 MiB", func(_ *facts, n *node) {
		n.FarBudgetBytes = 800 << 20
	}},
	{"far-timers", warning, "only from feature level 4", func(f *facts, n *node) {
		n.FarMemoryBytes, f.status.Level = 300<<20, 3
	}},
	{"flush", warning, "30ms in the median", func(_ *facts, n *node) { n.FlushMedian = 30 * time.Millisecond }},
	{"flush", warning, "leader lease", func(_ *facts, n *node) { n.FlushP99 = 200 * time.Millisecond }},
	{"flush", warning, "different --timeouts", func(_ *facts, n *node) { n.Timeouts = 2 }},
	{"open-files", warning, "only 1,024", func(_ *facts, n *node) { n.OpenFilesLimit = 1024 }},
	{"open-files", warning, "60,000 of", func(_ *facts, n *node) { n.OpenFiles = 60_000 }},
	{"open-files", critical, "refuses", func(_ *facts, n *node) { n.OpenFilesLow = true }},
	{"backups", warning, "--backup-to", func(f *facts, _ *node) { f.status.Backups = nil }},
	{"backups", warning, "no complete backup", func(f *facts, _ *node) { f.status.Backups.Last = time.Time{} }},
	{"backups", critical, "1h old", func(f *facts, _ *node) { f.status.Backups.Every = time.Minute }},
	{"backups", warning, "n2: its last scheduled backup failed", func(f *facts, _ *node) {
		f.status.Troubles = []client.ReplicaTrouble{{Node: "n2", Shard: ofNode, Reason: "its last scheduled backup failed: full"}}
	}},
	{"backups", note, "of the cluster c0; the newest is 2h old", func(f *facts, _ *node) {
		f.storedBackups = []archive.Backup{
			{ClusterID: "c1", Taken: f.status.Now},
			{ClusterID: "c0", Taken: f.status.Now.Add(-2 * time.Hour)},
		}
	}},
	{"monitoring", note, "recent start", func(_ *facts, n *node) { n.Scraped = false }},
	{"monitoring", warning, "in the last", func(_ *facts, n *node) { n.SinceScrape = time.Hour }},
}

func TestEachFlawIsFoundByItsCheck(t *testing.T) {
	t.Parallel()
	if found := results(judge(fitCluster(), nil)); len(found) > 0 {
		t.Fatalf("a cluster without flaws: %v", found)
	}
	for _, flaw := range flaws {
		f := fitCluster()
		flaw.apply(f, &f.nodes[1])
		result := judge(f, nil)
		var text strings.Builder
		if err := result.printText(&text); err != nil {
			t.Fatal(err)
		}
		oneLine := strings.Join(strings.Fields(text.String()), " ")
		if !maps.Equal(results(result), map[string]severity{flaw.check: flaw.want}) || !strings.Contains(oneLine, flaw.text) {
			t.Errorf("want %s %s with %q, got\n%s", flaw.want, flaw.check, flaw.text, &text)
		}
		if skipped := judge(f, []string{flaw.check}); skipped.Result != ok {
			t.Errorf("with --skip %s: %v", flaw.check, results(skipped))
		}
	}
}

// A doctor that said ok about what it could not see would be worse than none.
func TestMissingFactsAreNeverOK(t *testing.T) {
	t.Parallel()
	f := fitCluster()
	f.nodes = nil
	result := judge(f, nil)
	if results(result)["tls"] != unknown || !result.fails(warning) || result.fails(critical) {
		t.Errorf("without checkups: %v", results(result))
	}
	f = fitCluster()
	f.status, f.members = client.ClusterStatus{NodeID: "n1", Now: f.askedAt}, nil
	f.nodes, f.silent = f.nodes[:1], []string{"n2", "n3"}
	if found := results(judge(f, nil)); found["replicas"] != unknown || found["nodes"] != critical || found["tls"] != ok {
		t.Errorf("at a node without a majority: %v", found)
	}
	f.silent = nil
	result = judge(f, nil)
	if results(result)["nodes"] != unknown || !strings.Contains(result.Checks[0].Findings[0].Remedy, "total loss") {
		t.Errorf("at a node with an empty data directory: %+v", result.Checks[:2])
	}
}

func TestURLsInABundleKeepOnlySchemeAndHost(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`queue="https://shop.example:8443"}`:                   `queue="https://shop.example:8443"}`,
		`Put \"https://me:secret@s3.example/b?sig=secret\": x`: `Put \"https://s3.example/(hidden)\": x`,
		`s3://key:sec/ret@bucket/a and http://b#secret`:        `s3://(hidden) and http://b/(hidden)`,
		`https://idp.example/?a=me@secret`:                     `https://(hidden)`,
		`https://me:sec@ret@idp.example`:                       `https://idp.example`,
	} {
		b := &bundle{files: map[string][]byte{}}
		b.add("status.json", nil, []byte(text))
		if got := string(b.files["status.json"]); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}
