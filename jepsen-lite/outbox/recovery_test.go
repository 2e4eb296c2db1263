package outbox

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

func (s *site) useOwnCluster() {
	s.t.Helper()
	s.cluster = startCluster(s.t, planCluster(s.t, 1, 2, "--copies", "1"))
}

// loseCluster kills the nodes and deletes their data, so that their next start makes a new cluster at the same addresses.
func (s *site) loseCluster() {
	s.t.Helper()
	s.cluster.Kill()
	for _, node := range s.cluster.Nodes {
		must(s.t, os.RemoveAll(node.Dir))
	}
}

func (s *site) command(args ...string) *exec.Cmd {
	return exec.CommandContext(s.t.Context(), *binary, append(args, "--addr", strings.Join(s.cluster.Addrs(), ","))...)
}

func (s *site) carillon(args ...string) {
	s.t.Helper()
	if out, err := s.command(args...).CombinedOutput(); err != nil {
		s.t.Fatalf("carillon %q: %v: %s", args, err, out)
	}
}

func (s *site) expectStatus(state string, rows int) {
	s.t.Helper()
	out, err := s.command("outbox", "status", "--postgres", s.url(), "-o", "json").Output()
	must(s.t, err)
	var got struct {
		State string
		Rows  int
	}
	must(s.t, json.Unmarshal(out, &got))
	if got.State != state || got.Rows != rows {
		s.t.Errorf("got the status %s, want %q and %d rows", out, state, rows)
	}
}

func (s *site) expectTimers(want ...string) {
	s.t.Helper()
	if got := slices.Sorted(maps.Keys(s.timers(s.name))); !slices.Equal(got, want) {
		s.t.Fatalf("got the timers %q, want %q", got, want)
	}
}

func (r *relay) waitsForRecovery() bool {
	return strings.HasPrefix(r.get("/readyz"), "cluster changed") && r.metric("cluster_changed") == 1 &&
		strings.Contains(r.logged(), "run carillon outbox resume")
}

// A cancel went to the new, empty cluster, found nothing and was deleted. The backup then brought its timer back.
func TestRowsWaitUntilTheRecoveryIsOver(t *testing.T) {
	for name, restore := range map[string][]string{"merge": {"restore", "--merge"}, "restore": {"restore"}} {
		t.Run(name, func(t *testing.T) {
			s := newSharedSite(t)
			s.useOwnCluster()
			relays := []*relay{s.startRelay(), s.startRelay()}
			s.exec("SELECT carillon.schedule('paid', " + inAnHour + "), carillon.schedule('open', " + inAnHour + ")")
			s.awaitEmpty()
			backup := filepath.Join(t.TempDir(), "backup")
			s.carillon("backup", backup)

			s.loseCluster()
			s.exec("SELECT carillon.cancel('paid'), carillon.schedule('new', " + inAnHour + ")")
			startCluster(t, s.cluster)
			relays = append(relays, s.startRelay()) // it has never seen the old cluster
			for _, r := range relays {
				poller.Until(t, "the relay waits", r.waitsForRecovery)
			}
			s.expectTimers()
			s.carillon(append(restore, backup)...)
			s.expectStatus("cluster changed", 2)

			s.carillon("outbox", "resume", "--postgres", s.url())
			s.awaitEmpty()
			s.expectTimers("new", "open")
			s.carillon("outbox", "resume", "--postgres", s.url()) // a repetition is harmless
			s.expectStatus("relaying", 0)
			for _, r := range relays {
				poller.Until(t, "the relay is ready", func() bool {
					return (r.isActive() || r.get("/readyz") == "standby") && r.metric("cluster_changed") == 0
				})
			}
		})
	}
}

// forward passes connections on to the address that is the target at that moment, and returns its own address.
func forward(t *testing.T, target *atomic.Pointer[string]) string {
	ports, err := local.FreePorts(1)
	must(t, err)
	listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", ports[0]))
	must(t, err)
	t.Cleanup(func() { listener.Close() })
	pass := func(to, from net.Conn) {
		_, _ = io.Copy(to, from) // either way the connection is over
		to.Close()
	}
	go func() {
		for {
			in, err := listener.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", *target.Load())
			if err != nil {
				in.Close()
				continue
			}
			go pass(in, out)
			go pass(out, in)
		}
	}()
	return listener.Addr().String()
}

// Behind a load balancer the new cluster can answer at once, while rows are in flight and before the relay's next check.
func TestNoRowReachesAClusterThatTakesOverAtOnce(t *testing.T) {
	s := newSharedSite(t)
	next := s.cluster
	s.useOwnCluster()
	var target atomic.Pointer[string]
	node := s.cluster.Nodes[0]
	target.Store(new(node.Client))
	node.Client = forward(t, &target)
	r := s.startRelay()
	poller.Until(t, "the relay is active", r.isActive)

	s.exec("SELECT carillon.schedule('busy', " + inAnHour + ") FROM generate_series(1, 500)") // they go one by one
	poller.Until(t, "rows are in flight", func() bool { return s.count("carillon.outbox") < 500 })
	target.Store(new(next.Nodes[0].Client))
	s.cluster.Kill()
	s.cluster = next
	s.exec("SELECT carillon.schedule('later', " + inAnHour + ")")
	poller.Until(t, "the relay waits", r.waitsForRecovery)
	s.expectTimers()
	if n := s.count("carillon.refusals"); n > 0 {
		t.Errorf("%d rows were refused", n)
	}
}

// A relay of an older version writes no cluster into the lease. A newer one that has stood by still knows the cluster.
func TestAStandbyRemembersTheClusterOfAnOlderRelay(t *testing.T) {
	s := newSharedSite(t)
	s.useOwnCluster()
	holdAsOlder := func() {
		s.exec("UPDATE carillon.lease SET holder = 'host/1/OLDER', expires_at = now() + interval '5s'")
	}
	holdAsOlder()
	r := s.startRelay()
	poller.Until(t, "the relay stands by", func() bool {
		holdAsOlder()
		return r.get("/readyz") == "standby"
	})
	s.loseCluster()
	s.exec("UPDATE carillon.lease SET expires_at = now(); SELECT carillon.schedule('x', " + inAnHour + ")")
	startCluster(t, s.cluster)
	poller.Until(t, "the relay waits", r.waitsForRecovery)
	s.expectTimers()
	s.carillon("outbox", "resume", "--postgres", s.url())
	s.awaitEmpty()
	s.expectTimers("x")
}

// An operator who forgets --addr must not stop the relays of a healthy cluster.
func TestResumeRefusesWhileARelayServesAnotherCluster(t *testing.T) {
	s := newSharedSite(t)
	poller.Until(t, "the relay is active", s.startRelay().isActive)
	right := s.cluster
	s.useOwnCluster()
	out, err := s.command("outbox", "resume", "--postgres", s.url()).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "is still active for the cluster") {
		t.Errorf("got %v: %s", err, out)
	}
	s.cluster = right
	s.expectStatus("relaying", 0)
}
