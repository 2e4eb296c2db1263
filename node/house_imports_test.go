//go:build !race

package node

import (
	"bytes"
	"encoding/json"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
)

const module = "github.com/carillon-timers/carillon"

// shared are the module's one back-off, its one heap, its one way to the file system and its one list of Raft's
// internals. They import nothing of ours, and every package may import them.
var shared = []string{"wheel/backoff", "wheel/minheap", "shard/disk", "shard/raftlib"}

// cli is the parent of the command's packages.
const cli = "cmd/carillon/internal/"

// fsmParts is the parent of raftfsm's containers and codecs.
const fsmParts = "raftfsm/internal/"

// mayImport lists, for each of our packages, the packages of ours that it may import. Imports only go down.
var mayImport = map[string][]string{
	// The command: shared packages first, then one for each family of commands. None of those imports another.
	cli + "exit":     {"client", "proto/carillon/v1"},
	cli + "render":   {"client", "proto/input"},
	cli + "textfile": {"proto/input"},
	cli + "linesort": {},
	cli + "cliflag":  {cli + "exit", cli + "render", "proto/input"},
	// local times are read by the time-zone rules of recurring timers
	cli + "instant":  {"client", cli + "exit", cli + "render", "proto/input", "shard/recur"},
	cli + "settings": {cli + "cliflag", cli + "exit", cli + "render", "proto/input"},
	cli + "roots":    {},
	cli + "tune":     {cli + "exit"},
	cli + "conn": {
		"client", cli + "cliflag", cli + "exit", cli + "instant", cli + "render", cli + "settings", "proto/input",
	},
	cli + "help": {cli + "cliflag", cli + "render", cli + "settings"},
	cli + "complete": {
		"client", cli + "cliflag", cli + "conn", cli + "render", cli + "settings", "shard/recur",
	},
	cli + "clusterview": {"client", cli + "conn", cli + "render"},
	cli + "timercmd": {
		"client", cli + "cliflag", cli + "conn", cli + "exit", cli + "instant", cli + "render", cli + "textfile",
		"proto/input",
	},
	cli + "workcmd": {
		"client", cli + "cliflag", cli + "conn", cli + "exit", cli + "render", cli + "settings",
	},
	cli + "exportcmd": {
		"client", cli + "cliflag", cli + "conn", cli + "exit", cli + "instant", cli + "linesort", cli + "render",
		cli + "textfile",
		"proto/input",
	},
	cli + "backupcmd": {
		"client", cli + "cliflag", cli + "clusterview", cli + "conn", cli + "exit", cli + "render", cli + "roots",
		"node", "node/archive",
	},
	cli + "clustercmd": {
		"client", cli + "cliflag", cli + "clusterview", cli + "conn", cli + "exit", cli + "render", "node",
	},
	cli + "tenantcmd": {
		"client", cli + "cliflag", cli + "conn", cli + "exit", cli + "render", "proto/input", "transport/certs",
	},
	cli + "doctorcmd": {
		"client", cli + "cliflag", cli + "conn", cli + "exit", cli + "render", "node/archive", "transport/redact",
	},
	cli + "contextcmd": {cli + "cliflag", cli + "conn", cli + "render", cli + "settings"},
	cli + "benchcmd": {
		"cmd/carillon/bench", cli + "cliflag", cli + "conn", cli + "exit", cli + "render",
	},
	cli + "servercmd": {
		cli + "cliflag", cli + "exit", cli + "instant", cli + "render", cli + "roots", cli + "tune", "node", "proto/input",
	},
	cli + "outboxcmd": {"client", "cmd/carillon/outbox", cli + "cliflag", cli + "conn", cli + "exit", cli + "render"},
	// the relay is a client; it shares the gateway's parser, which reads local times by the rules of shard/recur
	"cmd/carillon/outbox": {"client", "proto/carillon/v1", "proto/input", "shard/recur", "transport/jsonreq"},
	"cmd/carillon/bench":  {"client"},
	"cmd/carillon": {
		cli + "backupcmd", cli + "benchcmd", cli + "cliflag", cli + "clustercmd", cli + "complete",
		cli + "contextcmd", cli + "exit", cli + "exportcmd", cli + "help", cli + "render", cli + "servercmd",
		cli + "settings", cli + "tenantcmd", cli + "timercmd", cli + "tune", cli + "workcmd", "node",
		cli + "doctorcmd",
		cli + "outboxcmd",
	},

	"client": {"proto/carillon/v1", "proto/codec", "proto/input", "wheel/backoff"},
	"transport": {
		"wheel/backoff",
		"transport/apierr",
		"transport/convert",
		"transport/hub",
		"transport/internal/admission",
		"transport/internal/roster",
		"transport/internal/transfer",
		"transport/auth",
		"transport/redact",
		"transport/tracing",
		"proto/input",
		"shard",
		"shard/executor",
		"shard/histogram",
		"shard/recur",
		"raftfsm",
		"proto/carillon/v1",
		"proto/carillonlog/v1",
		"proto/codec",
	},
	"transport/apierr":  {"transport/auth", "shard", "raftfsm", "proto/carillon/v1", "proto/input"},
	"transport/jsonreq": {"shard/recur", "proto/input", "proto/carillon/v1"},
	"transport/redact":  {"raftfsm"},
	"transport/convert": {
		"transport/apierr",
		"transport/redact",
		"shard",
		"shard/executor",
		"shard/recur",
		"raftfsm",
		"proto/input",
		"proto/carillon/v1",
		"proto/carillonlog/v1",
	},
	"transport/httpapi": {
		"transport/apierr",
		"transport/convert",
		"transport/internal/transfer",
		"transport/jsonreq",
		"shard",
		"raftfsm",
		"proto/input",
		"proto/carillon/v1",
	},
	"transport/hub":                {"shard/executor"},
	"transport/internal/admission": {"transport/apierr", "shard"},
	"transport/internal/roster":    {"proto/carillon/v1"},
	"transport/internal/transfer":  {},
	// for tests
	"transport/internal/fixture": {
		"transport/webhook",
		"shard",
		"shard/executor",
		"raftfsm",
		"proto/carillon/v1",
		"proto/carillonlog/v1",
	},
	"transport/auth":    {"proto/carillon/v1", "proto/input"},
	"transport/certs":   {"proto/carillon/v1", "proto/input"},
	"node/archive":      {"proto/input"},
	"node/web":          {},
	"transport/tracing": {"transport/redact", "raftfsm", "shard/executor", "proto/carillonlog/v1"},
	"transport/peer":    {"wheel/backoff"},
	"transport/webhook": {
		"wheel/backoff",
		"transport/redact",
		"transport/tracing",
		"proto/input",
		"shard",
		"shard/executor",
		"shard/histogram",
		"raftfsm",
		"proto/carillonlog/v1",
	},
	"shard": {
		"shard/group", "shard/executor", "shard/pace", "shard/recur", "shard/farmover", "raftfsm", "raftfsm/farstore",
		"proto/carillonlog/v1",
	},
	"shard/farmover":        {"raftfsm", "shard/pace"},
	"shard/pace":            {},
	"shard/group":           {"shard/group/snapstore", "shard/histogram", "shard/pace"},
	"shard/group/snapstore": {},
	"shard/group/grouptest": {},
	"shard/histogram":       {},
	"shard/fardisk":         {"raftfsm/farstore", "shard/pace"},
	"shard/raftlib":         {},
	"shard/segment":         {},
	"shard/disk":            {},
	"shard/recur":           {"proto/input"}, // "@every 1d"
	"shard/ring":            {"proto/carillon/v1"},
	"shard/executor":        {"shard/histogram", "raftfsm", "wheel", "wheel/mpsc", "proto/carillonlog/v1"},
	"raftfsm": {
		"raftfsm/farstore", "wheel", "proto/carillonlog/v1",
		fsmParts + "errorgroup", fsmParts + "framing", fsmParts + "hashindex", fsmParts + "inflight", fsmParts + "recent",
		fsmParts + "spread", fsmParts + "stablejson", fsmParts + "wire",
	},
	fsmParts + "errorgroup":         {},
	fsmParts + "framing":            {},
	fsmParts + "hashindex":          {},
	fsmParts + "inflight":           {},
	fsmParts + "recent":             {},
	fsmParts + "spread":             {},
	fsmParts + "stablejson":         {},
	fsmParts + "wire":               {"proto/carillonlog/v1"},
	"raftfsm/farstore":              {},
	"raftfsm/farstore/farstoretest": {"raftfsm/farstore"},
	"wheel":                         {},
	"wheel/timeout":                 {"wheel"},
	"wheel/backoff":                 {},
	"wheel/minheap":                 {},
	"wheel/mpsc":                    {},
	"proto/carillon/v1":             {},
	"proto/carillonlog/v1":          {},
	"proto/codec":                   {"proto/carillon/v1"},
	"proto/input":                   {},
	"jepsen-lite":                   {"client", "jepsen-lite/judge", "jepsen-lite/local", "jepsen-lite/workload", "jepsen-lite/poll"},
	"jepsen-lite/judge":             {},
	"jepsen-lite/workload":          {"client", "jepsen-lite/judge"},
	"jepsen-lite/local":             {},
	"jepsen-lite/alerts":            {},
	"jepsen-lite/outbox":            {},
	"jepsen-lite/bubble":            {"client", "node", "jepsen-lite/local", "jepsen-lite/memnet", "jepsen-lite/simdisk"},
	"jepsen-lite/simulate": {
		"client", "node", "jepsen-lite/bubble", "jepsen-lite/judge", "jepsen-lite/simdisk", "jepsen-lite/workload",
		"shard/disk", "jepsen-lite/poll",
	},
	"jepsen-lite/poll":    {},
	"jepsen-lite/memnet":  {},
	"jepsen-lite/simdisk": {"shard/disk"},
	"jepsen-lite/model": {
		"client", "node", "jepsen-lite/bubble", "jepsen-lite/local", "proto/carillon/v1", "jepsen-lite/poll",
	},
	"jepsen-lite/clocked":      {"node"},
	"jepsen-lite/measure":      {"client", "jepsen-lite/local", "jepsen-lite/poll"},
	"jepsen-lite/benchcluster": {"jepsen-lite/measure"},
	"deploy":                   {"client"},
	"deploy/proxy":             {},
	"deploy/roots":             {},
	"docs":                     {},
}

// mayNotReach lists what a package must not depend on, however far down, and why.
var mayNotReach = []struct{ from, to, why string }{
	{"client", "github.com/hashicorp/raft", "users link the SDK: it must not bring a consensus library along"},
	{"client", "go.etcd.io/bbolt", "users link the SDK: it must not bring a database along"},
	{"client", "github.com/cockroachdb/pebble", "users link the SDK: it must not bring a database along"},
	{"client", "github.com/hashicorp/memberlist", "users link the SDK: it must not bring a gossip library along"},
	{"client", module + "/shard", "the SDK knows the contract alone"},
	{"client", "github.com/jackc/pgx", "users link the SDK: its outbox takes their own driver's transaction"},
	{"node", "github.com/jackc/pgx", "the servers never see the database"},
	{"cmd/carillon/outbox", module + "/raftfsm", "the relay knows the contract alone"},
	{"raftfsm", "github.com/hashicorp/raft", "the core is tested without a cluster"},
	{"raftfsm", "google.golang.org/grpc", "Apply must be deterministic: nothing that talks"},
	{"raftfsm", module + "/transport", "imports only go down"},
	{"wheel", "github.com/hashicorp/raft", "the wheel is pure"},
	{"shard", module + "/transport", "delivery comes in as an interface"},
	{"shard/group", module + "/shard/executor", "a group replicates anything: it knows no timers"},
	{"shard/group", module + "/raftfsm", "a group replicates anything: its state comes in as a Machine"},
	{"transport", "github.com/hashicorp/memberlist", "only node knows members"},
}

type listed struct {
	ImportPath, Dir string
	Imports, Deps   []string
	GoFiles         []string
}

// listPackages runs go list once for all tests.
var listPackages = sync.OnceValue(func() (all []listed) {
	out := must(exec.Command("go", "list", "-json=ImportPath,Dir,Imports,Deps,GoFiles", module+"/...").Output())
	for dec := json.NewDecoder(bytes.NewReader(out)); dec.More(); {
		var p listed
		must(0, dec.Decode(&p))
		all = append(all, p)
	}
	return all
})

func TestImportsOnlyGoDown(t *testing.T) {
	t.Parallel()
	for _, p := range listPackages() {
		name := strings.TrimPrefix(p.ImportPath, module+"/")
		if len(p.GoFiles) == 0 {
			continue
		}
		if name == "node" || strings.HasPrefix(name, componentsDir) {
			continue // TestComponentsImportOnlyLowerLayers
		}
		allowed, known := mayImport[name]
		if !known {
			t.Errorf("package %s is not in the tree that mayImport lists", name)
			continue
		}
		for _, imported := range p.Imports {
			ours, isOurs := strings.CutPrefix(imported, module+"/")
			if isOurs && !slices.Contains(shared, ours) && !slices.Contains(allowed, ours) {
				t.Errorf("%s imports %s: not an arrow of the tree", name, ours)
			}
		}
		for _, rule := range mayNotReach {
			if name != rule.from {
				continue
			}
			for _, dep := range p.Deps {
				if dep == rule.to || strings.HasPrefix(dep, rule.to+"/") {
					t.Errorf("%s reaches %s: %s", name, dep, rule.why)
				}
			}
		}
	}
}
