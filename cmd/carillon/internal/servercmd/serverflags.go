package servercmd

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode"

	"github.com/spf13/pflag"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
	"github.com/carillon-timers/carillon/node"
	"github.com/carillon-timers/carillon/proto/input"
)

// serverFlags defines the flags of server that go into the node's config.
func serverFlags(f *pflag.FlagSet, c *node.Config) {
	section := func(heading string, register func(*pflag.FlagSet, *node.Config)) {
		cliflag.Section(f, heading, func(f *pflag.FlagSet) { register(f, c) })
	}
	section("Node and cluster", clusterFlags)
	section("Addresses", addressFlags)
	section("Security", securityFlags)
	section("Resource limits", limitFlags)
	section("Timers on disk", farTimerFlags)
	section("Webhooks", func(f *pflag.FlagSet, c *node.Config) { webhookFlags(f, &c.Webhooks) })
	section("Scheduled backups", func(f *pflag.FlagSet, c *node.Config) { backupFlags(f, &c.Backups) })
	section(tuningSection, tuningFlags)
	section(loggingSection, func(f *pflag.FlagSet, c *node.Config) {
		tracesFlag(f, &c.Traces)
		f.BoolVar(&c.PProf, "pprof", false, "serve Go profiles at /debug/pprof on the HTTP address")
	})
}

const (
	tuningSection  = "Tuning"
	loggingSection = cliflag.LoggingSection
)

func clusterFlags(f *pflag.FlagSet, c *node.Config) {
	f.StringVar(&c.ID, "id", "", "the node's `name` in the cluster; it can never change")
	f.StringVar(&c.Dir, "dir", "", "the data `directory`; it is created if it does not exist")
	f.StringVar(&c.FailureDomain, "failure-domain", "",
		"the `name` of the node's availability zone or rack; replicas are spread so that one domain may fail")
	f.StringSliceVar(&c.Join, "join", nil,
		"gossip `addresses` of the other nodes, separated by commas; the list may include this node")
	f.IntVar(&c.BootstrapExpect, "bootstrap-expect", 0,
		"if no cluster exists, create one when `N` nodes have found each other")
	f.StringVar(&c.Cluster, "cluster", "",
		"the cluster's `name`, the same on all nodes; nodes with another name are ignored "+
			"(default the name in the data directory, if any)")
	f.StringVar(&c.ClusterID, "cluster-id", "",
		"join only the cluster with this `ID`, and never create one; carillon cluster status shows the ID")
	cliflag.IntVar(f, &c.Shards, "shards", 1, node.MaxShards,
		fmt.Sprintf("the `number` of shards of a new cluster (default %d)", node.DefaultShards))
	cliflag.IntVar(f, &c.Copies, "copies", 1, 5,
		"the `number` of replicas in a new cluster: 1, 3 or 5; change it later with carillon cluster copies (default 3)")
	cliflag.DurationOrNeverVar(f, &c.ReplaceDeadAfter, "replace-dead-after",
		"replace a node that has been down for this `duration`, if there is a spare; use the same value on all nodes (default never)")
	cliflag.IntVar(f, &c.HoldFeatureLevel, "hold-feature-level", node.MinHeldLevel, node.NewestLevel,
		"keep the feature level at this `number` until carillon cluster finalize, so that an upgrade can be rolled back "+
			"(default the level rises by itself)")
	zoneInfoFlag(f, &c.ZoneInfo)
}

func addressFlags(f *pflag.FlagSet, c *node.Config) {
	f.StringVar(&c.ClientAddr, "client", c.ClientAddr, "listen for gRPC clients on this `host:port`")
	f.StringVar(&c.PeerAddr, "peer", c.PeerAddr, "listen for the other nodes on this `host:port`")
	f.StringVar(&c.GossipAddr, "gossip", c.GossipAddr, "listen for gossip (TCP and UDP) on this `host:port`")
	f.StringVar(&c.HTTPAddr, "http", c.HTTPAddr,
		"serve the web UI, the HTTP API and metrics on this `host:port`; an empty value turns them off")
	f.StringVar(&c.AdvertiseHost, "advertise", "",
		"the `host` at which others reach this node (default the listeners' host, or this machine's first address)")
	f.StringVar(&c.AdvertiseClientAddr, "advertise-client", "", "the `host:port` at which others reach --client")
	f.StringVar(&c.AdvertisePeerAddr, "advertise-peer", "", "the `host:port` at which others reach --peer")
	f.StringVar(&c.AdvertiseGossipAddr, "advertise-gossip", "", "the `host:port` at which others reach --gossip")
	f.StringVar(&c.AdvertiseHTTPAddr, "advertise-http", "", "the `host:port` at which others reach --http")
}

func securityFlags(f *pflag.FlagSet, c *node.Config) {
	f.StringVar(&c.TLS.Dir, "tls", "",
		"use TLS on all ports, with the `directory` that carillon cert made for this node; changed files are reloaded")
	f.StringVar(&c.TLS.Mode, "tls-mode", "",
		"the `step` in moving a running cluster to TLS: allow, then prefer, then require (default require)")
	f.BoolVar(&c.TLS.Clients, "tls-clients", false, "require a certificate from clients as well as from nodes")
	f.BoolVar(&c.Auth.Required, "auth", false, "require a token for every call; one node prints the first admin token")
	f.StringVar(&c.Auth.AdminTokenFile, "admin-token-file", "",
		"accept the secret in this `file` as an admin token, and do not print a first token")
	f.StringVar(&c.Auth.JWTIssuer, "jwt-issuer", "", "also accept JWTs that have this `issuer` in their iss claim")
	f.StringVar(&c.Auth.JWTAudience, "jwt-audience", "", "require this `audience` in the aud claim of a JWT")
	f.StringVar(&c.Auth.JWTKeys, "jwt-keys", "",
		"verify JWTs with the key set at this `URL|file` (default the one that the issuer names by OIDC discovery)")
	f.StringVar(&c.Auth.JWTRulesFile, "jwt-rules", "",
		"map the claims of JWTs to roles and namespaces by the rules in this YAML `file`; a changed file is reloaded")
	f.BoolVar(&c.Auth.AuditTimers, "audit-timers", false, "log who changes each timer; admin actions are always logged")
	httpHostsFlag(f, &c.HTTPHosts)
}

func limitFlags(f *pflag.FlagSet, c *node.Config) {
	memoryLimit := cliflag.FuncValue{
		Kind: "size",
		Show: func() string {
			if c.MemoryLimit == 0 {
				return ""
			}
			return fmt.Sprint(c.MemoryLimit)
		},
		Parse: func(text string) error {
			size, err := input.Amount(text)
			if err != nil || size < node.MinMemoryLimit {
				return exit.Expected("a size of at least 64MiB, such as 512MiB or 4GiB")
			}
			c.MemoryLimit = size
			return nil
		},
	}
	f.Var(memoryLimit, "memory-limit", "let the node use memory up to this `size`; it refuses new timers at 70% of it "+
		"(default the smallest of the cgroup's limit, GOMEMLIMIT and the machine's memory)")
	cliflag.IntVar(f, &c.MinFreeMiB, "min-free", 1, 1<<30,
		"refuse new timers while the disk has less than this many `MiB` free (default 1024, or a third of a small disk)")
	cliflag.IntVar(f, &c.MaxPending, "max-pending", 1, 2_000_000_000,
		"refuse new timers for a shard that holds this `number` of pending, paused and dead timers (default 100,000,000)")
}

// minBareSize is the least size that needs no unit. Whoever writes a smaller number probably thinks of MiB.
const minBareSize = 1 << 20

func farTimerFlags(f *pflag.FlagSet, c *node.Config) {
	budget := cliflag.FuncValue{
		Kind: "size",
		Show: func() string {
			switch c.FarTimerMemory {
			case node.FarTimerMemoryAuto:
				return ""
			case node.FarTimerMemoryOff:
				return "off"
			case node.FarTimerMemoryNone:
				return "0"
			}
			return fmt.Sprint(c.FarTimerMemory)
		},
		Parse: func(text string) error {
			switch strings.ToLower(strings.TrimSpace(text)) {
			case "off", "false": // Helm turns an unquoted off into false
				c.FarTimerMemory = node.FarTimerMemoryOff
				return nil
			}
			size, err := input.Amount(text)
			if err != nil {
				return exit.Expected("a size such as 128MiB, 0 to move every far timer to disk, or off to move none")
			}
			if size > 0 && size < minBareSize && !strings.ContainsFunc(text, unicode.IsLetter) {
				return exit.Expected("a size with a unit, such as 128MiB")
			}
			c.FarTimerMemory = cmp.Or(size, node.FarTimerMemoryNone)
			return nil
		},
	}
	f.Var(budget, "far-timer-memory", "move far timers to disk when they take more memory than this `size`; "+
		"off keeps all timers in memory, backlogs too (default 128MiB, but at most an eighth of the memory limit)")
	f.Var(timerMemoryValue(c), "timer-memory", "move backlogs, then other timers, to disk when all timers take more "+
		"memory than this `size` (default 256MiB less than half of the memory limit, but at least an eighth of the limit)")
	cliflag.LimitedDurationVar(f, &c.FarHorizon, "far-horizon", "2s to 365d",
		"count a timer as far if it is due later than this `duration`; "+
			"it comes back from disk when half of that is left (default 1h)")
	cliflag.LimitedDurationVar(f, &c.ScrubEvery, "scrub-every", "1s to 365d",
		"the `duration` between two checks of all timers on disk for damage (default 1d)")
	cliflag.LimitedDurationVar(f, &c.EraseWithin, "erase-within", "30s to 365d",
		"remove the payload of a timer that has ended from all files of the node within this `duration`; "+
			"use the same value on all nodes (default 1d)")
}

func timerMemoryValue(c *node.Config) cliflag.FuncValue {
	return cliflag.FuncValue{
		Kind: "size",
		Show: func() string {
			if c.TimerMemory == 0 {
				return ""
			}
			return fmt.Sprint(c.TimerMemory)
		},
		Parse: func(text string) error {
			size, err := input.Amount(text)
			if err != nil || size <= 0 || size < minBareSize && !strings.ContainsFunc(text, unicode.IsLetter) {
				return exit.Expected("a size above 0 with a unit, such as 512MiB; --far-timer-memory off keeps all timers in memory")
			}
			c.TimerMemory = size
			return nil
		},
	}
}

func backupFlags(f *pflag.FlagSet, c *node.BackupConfig) {
	f.StringVar(&c.To, "backup-to", "",
		"take backups on a schedule, into this `directory|URL`, such as s3://bucket/prefix?endpoint=https://host:9000")
	cliflag.LimitedDurationVar(f, &c.Every, "backup-every", "1s to 30d",
		fmt.Sprintf("the `duration` between two backups (default %s)", render.Duration(node.DefaultBackupEvery)))
	cliflag.IntVar(f, &c.Keep, "backup-keep", 1, node.MaxBackupKeep,
		fmt.Sprintf("keep this `number` of the cluster's backups, and delete its older ones (default %d)", node.DefaultBackupKeep))
	f.BoolVar(&c.Tokens, "backup-tokens", false, "include the access tokens in the backups")
	f.StringSliceVar(&c.EncryptTo, "backup-encrypt-to", nil,
		"encrypt the backups to these public `keys` of age-keygen, separated by commas")
	f.BoolVar(&c.AllowPartial, "backup-allow-partial", false,
		"leave out the shards that have no leader, where a backup would otherwise fail")
}

func tuningFlags(f *pflag.FlagSet, c *node.Config) {
	cliflag.DurationVar(f, &c.StopTimeout, "stop-timeout", "the longest `duration` that a graceful stop may take")
	cliflag.DurationVar(f, &c.ClockGuard, "clock-guard",
		"stop leading shards while this node's clock differs from the others by more than this `duration`")
	cliflag.FactorVar(f, &c.Timeouts, "timeouts",
		"multiply the failure time-outs by this `factor`, for slow disks or distant nodes; "+
			"use the same value on all nodes, and expect failovers to take that much longer")
	logStoreFlag(f, &c.LogStore)
	cliflag.IntVar(f, &c.AppendEntries, "append-entries", 1, 64,
		"send a follower at most this `number` of log entries at once; use fewer on a slow link (default 16)")
	f.IntVar(&c.SnapshotEntries, "snapshot-entries", c.SnapshotEntries,
		"write a snapshot of a shard after this `number` of log entries, or after 64 MiB of log")
	f.IntVar(&c.Loops, "loops", c.Loops, "the `number` of timer loops that fire the node's shards")
}

func webhookFlags(f *pflag.FlagSet, c *node.WebhookConfig) {
	webhookAccessFlags(f, c)
	webhookConcurrencyFlag(f, c)
	f.IntVar(&c.Rate, "webhook-rate", c.Rate,
		"send at most this `number` of requests per second from this node to one host; 0 is unlimited")
	cliflag.DurationVar(f, &c.Timeout, "webhook-timeout",
		"give up a request after this `duration`, or sooner if the timer's lease is shorter")
	f.IntVar(&c.Redirects, "webhook-redirects", c.Redirects, "follow at most this `number` of 307 and 308 redirects")
}

// The dev command shares the following flags with server.

func webhookAccessFlags(f *pflag.FlagSet, c *node.WebhookConfig) {
	f.StringSliceVar(&c.Allow, "webhook-allow", nil,
		"allow webhooks to these private destinations, separated by commas: `CIDR|host`, or *.example.com; "+
			"public addresses are always allowed")
	f.StringVar(&c.SecretsFile, "webhook-secrets", "",
		"sign webhooks with the secrets in this `file`; each line has a namespace or namespace@host, "+
			"then one or two secrets (whsec_...), the newer first")
}

func webhookConcurrencyFlag(f *pflag.FlagSet, c *node.WebhookConfig) {
	const auto = "auto"
	value := cliflag.FuncValue{
		Kind: "concurrency",
		Show: func() string {
			if c.AutoConcurrency {
				return auto
			}
			return strconv.Itoa(c.Concurrency)
		},
		Parse: func(text string) error {
			c.AutoConcurrency = text == auto
			if c.AutoConcurrency {
				return nil
			}
			number, err := strconv.ParseInt(text, 0, 0)
			if err != nil || number < 1 || number > node.MaxWebhookConcurrency {
				return exit.Expected(fmt.Sprintf("1 to %d, or auto", node.MaxWebhookConcurrency))
			}
			c.Concurrency = int(number)
			return nil
		},
	}
	f.Var(value, "webhook-concurrency",
		"keep at most this `number` of requests in flight from this node to one host, 1 to 1000; "+
			"auto adapts it to what the host sustains")
}

func httpHostsFlag(f *pflag.FlagSet, hosts *[]string) {
	f.StringSliceVar(hosts, "http-hosts", nil,
		"answer HTTP requests only for these host `names`, IP addresses and localhost; list the name of a proxy here")
}

func tracesFlag(f *pflag.FlagSet, url *string) {
	f.StringVar(url, "traces", "", "send OpenTelemetry traces to this OTLP/HTTP `URL`, such as http://collector:4318 "+
		"(default $OTEL_EXPORTER_OTLP_ENDPOINT)")
}

func logStoreFlag(f *pflag.FlagSet, kind *string) {
	f.StringVar(kind, "log-store", "",
		"the `kind` of Raft log for a new data directory: segment (shared by all shards) or bolt (one file per shard) "+
			"(default segment)")
}

func zoneInfoFlag(f *pflag.FlagSet, path *string) {
	f.StringVar(path, "zoneinfo", "",
		"read time-zone rules from this `path`, a directory such as /usr/share/zoneinfo or a zip archive of one; "+
			"use the same rules on all nodes (default the built-in rules)")
}

// flagOfField maps the fields of node.Config that a command line can get wrong to their flags.
var flagOfField = map[string]string{
	"ID":                   "id",
	"Dir":                  "dir",
	"FailureDomain":        "failure-domain",
	"Join":                 "join",
	"BootstrapExpect":      "bootstrap-expect",
	"Cluster":              "cluster",
	"ClusterID":            "cluster-id",
	"Shards":               "shards",
	"Copies":               "copies",
	"HoldFeatureLevel":     "hold-feature-level",
	"ReplaceDeadAfter":     "replace-dead-after",
	"ClientAddr":           "client",
	"PeerAddr":             "peer",
	"GossipAddr":           "gossip",
	"HTTPAddr":             "http",
	"AdvertiseHost":        "advertise",
	"AdvertiseClientAddr":  "advertise-client",
	"AdvertisePeerAddr":    "advertise-peer",
	"AdvertiseGossipAddr":  "advertise-gossip",
	"AdvertiseHTTPAddr":    "advertise-http",
	"TLS.Dir":              "tls",
	"TLS.Mode":             "tls-mode",
	"TLS.Clients":          "tls-clients",
	"Auth.AdminTokenFile":  "admin-token-file",
	"Auth.JWTIssuer":       "jwt-issuer",
	"Auth.JWTRulesFile":    "jwt-rules",
	"Auth.JWTKeys":         "jwt-keys",
	"Webhooks.Allow":       "webhook-allow",
	"Webhooks.SecretsFile": "webhook-secrets",
	"Webhooks.Concurrency": "webhook-concurrency",
	"Webhooks.Rate":        "webhook-rate",
	"Webhooks.Timeout":     "webhook-timeout",
	"Webhooks.Redirects":   "webhook-redirects",
	"Backups.To":           "backup-to",
	"Backups.Every":        "backup-every",
	"Backups.Keep":         "backup-keep",
	"Backups.EncryptTo":    "backup-encrypt-to",
	"FarHorizon":           "far-horizon",
	"ScrubEvery":           "scrub-every",
	"EraseWithin":          "erase-within",
	"StopTimeout":          "stop-timeout",
	"ClockGuard":           "clock-guard",
	"Timeouts":             "timeouts",
	"LogStore":             "log-store",
	"SnapshotEntries":      "snapshot-entries",
	"Loops":                "loops",
	"Traces":               "traces",
	"TestClock":            "clock",
}

// flagError makes a config error a usage error that names the flag instead of the field.
func flagError(err error) error {
	invalid, ok := errors.AsType[*node.ConfigError](err)
	if !ok || flagOfField[invalid.Field] == "" {
		return &exit.UsageError{Err: err}
	}
	flag, value := "--"+flagOfField[invalid.Field], invalid.Value
	if unquoted, err := strconv.Unquote(value); err == nil {
		value = unquoted
	}
	// A limit is either a range, such as "1 to 256", or a sentence.
	if strings.IndexFunc(invalid.Limit, unicode.IsDigit) == 0 {
		return exit.Invalid(flag, value, invalid.Limit)
	}
	return exit.InvalidBecause(flag, value, errors.New(invalid.Limit))
}
