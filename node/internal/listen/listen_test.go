package listen

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/transport/certs"
)

// fakeNetwork returns listeners that only have an address, and counts the open ones.
type fakeNetwork struct{ open int }

type fakeListener struct {
	net.Listener
	network *fakeNetwork
	addr    net.Addr
}

func (l fakeListener) Addr() net.Addr { return l.addr }

func (l fakeListener) Close() error {
	l.network.open--
	return nil
}

func (n *fakeNetwork) openPorts(change func(*Config)) (*Ports, error) {
	config := Config{Node: "n1", Bind: metadata.Addrs{Client: ":7400", Peer: ":7401", Gossip: ":7402", HTTP: ":7480"}}
	change(&config)
	return Open(config, Deps{
		Listen: func(network, addr string) (net.Listener, error) {
			resolved, err := net.ResolveTCPAddr(network, addr)
			if err != nil {
				return nil, err
			}
			n.open++
			return fakeListener{network: n, addr: resolved}, nil
		},
		Now:       time.Now,
		Monotonic: time.Now,
		Logger:    slog.New(slog.DiscardHandler),
	})
}

func mustOpen(t *testing.T, change func(*Config)) *Ports {
	t.Helper()
	p, err := new(fakeNetwork).openPorts(change)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestAFailedOpenLeavesNoPortOpen(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*Config){
		"HTTP address":        func(c *Config) { c.Bind.HTTP = "no port" },
		"limit of open files": func(c *Config) { c.ReplicaFiles = math.MaxInt - minDescriptors },
		"TLS.Dir":             func(c *Config) { c.TLS.Dir = t.TempDir() },
	} {
		var network fakeNetwork
		if _, err := network.openPorts(change); err == nil || !strings.Contains(err.Error(), want) || network.open != 0 {
			t.Errorf("want %q: got %v, and %d open ports", want, err, network.open)
		}
	}
}

func TestAdvertisedAddresses(t *testing.T) {
	t.Parallel()
	p := mustOpen(t, func(c *Config) {
		c.AdvertiseHost = "node.example"
		c.Advertise.Client = "balancer.example:443"
		c.Bind.HTTP = ""
	})
	p.SetGossipAddr("0.0.0.0:9")
	want := metadata.Addrs{Client: "balancer.example:443", Peer: "node.example:7401", Gossip: "node.example:9"}
	if got := p.Advertised(); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}

	response, err := http.ReadResponse(bufio.NewReader(bytes.NewReader(p.WrongPortAnswer("peer"))), nil)
	if err != nil {
		t.Fatal(err)
	}
	body, _ := io.ReadAll(response.Body) // a short body fails the comparison
	if response.Header.Get(PortHeader) != "peer" || !strings.HasSuffix(string(body), "clients use balancer.example:443\n") {
		t.Errorf("the peer port answers %v %q", response.Header, body)
	}
}

// On Debian and Ubuntu, --advertise $(hostname) told the other machines 127.0.1.1.
func TestAnAddressThatLeadsOthersAstray(t *testing.T) {
	t.Parallel()
	const remote, local = "192.0.2.7:7402", "127.0.0.1:7502" // the first is reserved for documentation; nothing is dialled
	for _, c := range []struct {
		change func(*Config)
		others []string
		field  string
	}{
		{func(c *Config) { c.AdvertiseHost = "127.0.1.1" }, []string{local, remote}, "AdvertiseHost"},
		{func(c *Config) { c.AdvertiseHost = "localhost" }, []string{remote}, "AdvertiseHost"},
		{func(c *Config) { c.AdvertiseHost = "localhost" }, []string{local}, ""},
		{func(c *Config) { c.Advertise.Gossip = "localhost:1" }, []string{remote}, "AdvertiseGossipAddr"},
		{func(c *Config) { c.Bind.Peer, c.Advertise.Gossip = "127.0.0.1:7401", "192.0.2.1:7402" }, []string{remote}, "PeerAddr"},
		{func(c *Config) { c.Bind.Gossip = "127.0.0.1:7402" }, nil, ""},
		{func(c *Config) { c.AdvertiseHost = "192.0.2.1" }, []string{remote}, ""},
	} {
		p := mustOpen(t, c.change)
		err := p.CheckReachableFrom(c.others)
		wrong, refused := errors.AsType[*ConfigError](err)
		if refused != (c.field != "") || refused && (wrong.Field != c.field || !strings.Contains(wrong.Limit, remote)) {
			t.Errorf("%+v with %v: got %v, want an error about %q", p.Advertised(), c.others, err, c.field)
		}
	}
}

func TestRefusalsAreCountedAndADescriptorProblemPasses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := mustOpen(t, func(*Config) {})
		p.NoteRefusal("peer", nil, errors.New("unknown authority"))
		p.NoteRefusal("client", nil, fmt.Errorf("accept: %w", certs.ErrPlain))
		p.noteDescriptorRefusal("client", nil)
		want := map[string]int64{"certificate": 1, "plain": 1, "slow": 0, "many": 1}
		if got := p.Refusals(); !maps.Equal(got, want) || p.DescriptorProblem() == "" {
			t.Errorf("got %v and the problem %q, want %v", got, p.DescriptorProblem(), want)
		}
		time.Sleep(descriptorProblemLasts + time.Second)
		if problem := p.DescriptorProblem(); problem != "" {
			t.Errorf("later: %s", problem)
		}
	})
}

func TestGossipKeysAreReplacedInOrder(t *testing.T) {
	t.Parallel()
	key := func(b byte) []byte { return bytes.Repeat([]byte{b}, 32) }
	ring, err := memberlist.NewKeyring([][]byte{key(1), key(2)}, key(1))
	if err != nil {
		t.Fatal(err)
	}
	want := [][]byte{key(3), key(2)}
	err = replaceKeys(ring, want)
	if got := ring.GetKeys(); err != nil || !slices.EqualFunc(got, want, bytes.Equal) {
		t.Errorf("got %v, %v", got, err)
	}
}
