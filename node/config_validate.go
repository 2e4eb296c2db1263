package node

import (
	"cmp"
	"fmt"
	"math"
	"net"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/raftfsm"
)

// ConfigError names an invalid field of Config, such as "Loops" or "Webhooks.Rate", with its value and the limit.
type ConfigError struct{ Field, Value, Limit string }

func (e *ConfigError) Error() string {
	return fmt.Sprintf("config: invalid %s %s: %s", e.Field, e.Value, e.Limit)
}

func invalid(field string, value any, limit string) error {
	if duration, ok := value.(time.Duration); ok {
		value = input.FormatSpan(duration)
	}
	return &ConfigError{field, fmt.Sprint(value), limit}
}

// Validate names the first field that is wrong, its value and the limit: a *ConfigError.
func (c Config) Validate() error {
	if err := validNodeID(c.ID); err != nil {
		return err
	}
	if c.Dir == "" {
		return invalid("Dir", `""`, "must be set")
	}
	if err := c.validateAddrs(); err != nil {
		return err
	}
	if c.Cluster != "" && (!nodeIDs.MatchString(c.Cluster) || len(c.Cluster) > MaxClusterNameBytes) {
		limit := fmt.Sprintf("1 to %d bytes of [A-Za-z0-9._-], such as prod-eu", MaxClusterNameBytes)
		return invalid("Cluster", strconv.Quote(c.Cluster), limit)
	}
	if c.Copies != 0 && !metadata.ValidReplicationFactor(c.Copies) {
		return invalid("Copies", c.Copies, "1, 3 or 5")
	}
	if len(c.Version) > 64 {
		return invalid("Version", c.Version, "at most 64 bytes")
	}
	return cmp.Or(
		validFailureDomain(c.FailureDomain),
		validReplaceDeadAfter(c.ReplaceDeadAfter),
		validLogStore(c.LogStore),
		validTimeouts(c.Timeouts),
		c.Webhooks.Validate(),
		c.Backups.validate(c.Dir),
		c.TLS.validate(),
		c.Auth.validate(),
		c.validateTraces(),
		c.validateFarTimers(),
		c.validateErasure(),
		validClusterID(c.ClusterID),
		validHeldLevel(c.HoldFeatureLevel),
		within("BootstrapWait", c.BootstrapWait, 0, time.Minute, "0 to 1m"),
		within("BootstrapExpect", c.BootstrapExpect, 0, 64, "0 to 64"),
		within("Shards", c.Shards, 0, MaxShards, fmt.Sprintf("1 to %d, or 0 for the cluster's", MaxShards)),
		within("MinFreeMiB", c.MinFreeMiB, 0, 1<<30, "0 to 1,073,741,824"),
		validMemoryLimit(c.MemoryLimit),
		within("MaxPending", c.MaxPending, 0, 2_000_000_000, "1 to 2,000,000,000, or 0 for the default"),
		within("Loops", c.Loops, 1, MaxLoops, fmt.Sprintf("1 to %d", MaxLoops)),
		within("HeartbeatTimeout", c.HeartbeatTimeout, 20*time.Millisecond, time.Minute, "20ms to 1m"),
		within("ElectionTimeout", c.ElectionTimeout, c.HeartbeatTimeout, time.Minute,
			fmt.Sprintf("HeartbeatTimeout (%v) to 1m", c.HeartbeatTimeout)),
		within("LeaseTimeout", c.LeaseTimeout, 10*time.Millisecond, c.HeartbeatTimeout*9/10,
			fmt.Sprintf("10ms to 9/10 of HeartbeatTimeout (%v)", c.HeartbeatTimeout*9/10)),
		within("RouteTimeout", c.RouteTimeout, 1, time.Minute, "above 0, at most 1m"),
		within("BalanceAfter", c.BalanceAfter, 2*c.ElectionTimeout, math.MaxInt64,
			fmt.Sprintf("at least twice ElectionTimeout (%v)", c.ElectionTimeout)),
		within("ClockGuard", c.ClockGuard, 10*time.Millisecond, time.Hour, "10ms to 1h"),
		within("StopTimeout", c.StopTimeout, time.Second, 10*time.Minute, "1s to 10m"),
		within("RejoinEvery", c.RejoinEvery, time.Second, time.Hour, "1s to 1h"),
		within("AppendEntries", c.AppendEntries, 0, 64, "1 to 64"),
		within("SnapshotEntries", c.SnapshotEntries, 100, 10_000_000, "100 to 10,000,000"),
	)
}

func within[T cmp.Ordered](field string, value, least, most T, limit string) error {
	if value < least || value > most {
		return invalid(field, value, limit)
	}
	return nil
}

func (c Config) validateAddrs() error {
	for _, a := range []struct{ name, value string }{
		{"ClientAddr", c.ClientAddr},
		{"PeerAddr", c.PeerAddr},
		{"GossipAddr", c.GossipAddr},
		{"HTTPAddr", cmp.Or(c.HTTPAddr, ":0")},
		{"AdvertiseClientAddr", cmp.Or(c.AdvertiseClientAddr, ":0")},
		{"AdvertisePeerAddr", cmp.Or(c.AdvertisePeerAddr, ":0")},
		{"AdvertiseGossipAddr", cmp.Or(c.AdvertiseGossipAddr, ":0")},
		{"AdvertiseHTTPAddr", cmp.Or(c.AdvertiseHTTPAddr, ":0")},
	} {
		if err := validAddr(a.value); err != nil {
			return invalid(a.name, fmt.Sprintf("%q", a.value), err.Error())
		}
	}
	for _, seed := range c.Join {
		if err := validAddr(withPort(seed, defaultGossipPort)); err != nil {
			return invalid("Join", fmt.Sprintf("%q", seed), err.Error())
		}
	}
	return nil
}

const defaultGossipPort = "7402"

var nodeIDs = regexp.MustCompile(fmt.Sprintf(`^[A-Za-z0-9._-]{1,%d}$`, MaxNodeIDBytes))

func validNodeID(id string) error {
	if !nodeIDs.MatchString(id) {
		return invalid("ID", fmt.Sprintf("%q", id), fmt.Sprintf("1 to %d bytes of [A-Za-z0-9._-]", MaxNodeIDBytes))
	}
	return nil
}

func validFailureDomain(name string) error {
	if name == "-" {
		return invalid("FailureDomain", strconv.Quote(name), "expected a name such as eu-west-1a; tables show - for no domain")
	}
	if name != "" && !nodeIDs.MatchString(name) {
		limit := fmt.Sprintf("1 to %d bytes of [A-Za-z0-9._-], such as eu-west-1a", MaxNodeIDBytes)
		return invalid("FailureDomain", strconv.Quote(name), limit)
	}
	return nil
}

// minReplaceDeadAfter keeps a node from being replaced for an ordinary restart.
const minReplaceDeadAfter = 10 * time.Second

func validReplaceDeadAfter(after time.Duration) error {
	if after != 0 && after < minReplaceDeadAfter {
		return invalid("ReplaceDeadAfter", after, fmt.Sprintf("%v or more, such as 30m, or 0 for never", minReplaceDeadAfter))
	}
	return nil
}

func validAddr(addr string) error {
	_, port, err := net.SplitHostPort(addr)
	if err == nil {
		_, err = net.LookupPort("tcp", port)
	}
	if err != nil {
		return fmt.Errorf("must be host:port (%w)", err)
	}
	return nil
}

// withPort adds a port to a host name or IP address that has none; anything else stays as it is.
func withPort(addr, port string) string {
	host := strings.Trim(addr, "[]")
	if strings.Contains(host, ":") && net.ParseIP(host) == nil {
		return addr
	}
	return net.JoinHostPort(host, port)
}

func validMemoryLimit(bytes int64) error {
	if bytes != 0 && bytes < MinMemoryLimit {
		return invalid("MemoryLimit", bytes, "at least 64 MiB, or 0 for that of the cgroup, GOMEMLIMIT or the machine")
	}
	return nil
}

func validHeldLevel(level int) error {
	if level == 0 {
		return nil
	}
	limit := fmt.Sprintf("%d to %d; carillon cluster status shows the cluster's level", MinHeldLevel, raftfsm.NewestLevel)
	return within("HoldFeatureLevel", level, MinHeldLevel, raftfsm.NewestLevel, limit)
}

func validLogStore(store string) error {
	if store != "" && store != LogStoreBolt && store != LogStoreSegment {
		return invalid("LogStore", fmt.Sprintf("%q", store), "segment or bolt, or empty for that of the data directory")
	}
	return nil
}

func validTimeouts(factor float64) error {
	if math.IsNaN(factor) || factor < 1 || factor > MaxTimeouts {
		return invalid("Timeouts", factor, "1 to 20, such as 2 or 2.5")
	}
	return nil
}

var clusterIDs = regexp.MustCompile(fmt.Sprintf(`^[0-9a-f]{%d}$`, datadir.UUIDLength))

func validClusterID(id string) error {
	if id == "" || clusterIDs.MatchString(id) {
		return nil
	}
	expected := fmt.Sprintf("expected the %d hexadecimal digits that carillon cluster status shows", datadir.UUIDLength)
	return invalid("ClusterID", fmt.Sprintf("%.80q", id), expected)
}
