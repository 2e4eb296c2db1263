package gossip

import (
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/carillon-timers/carillon/jepsen-lite/poll"
)

// These tests use loopback ports, which memberlist opens by itself.

const testWait = 30 * time.Second

func open(t *testing.T, node string, seeds ...string) *Gossip {
	t.Helper()
	self := metaOf(node, "1", "disk-"+node, "")
	self.Gossip = "127.0.0.1:0"
	g, err := Open(Config{
		Self:        self,
		BindAddr:    self.Gossip,
		RejoinEvery: time.Second,
		Secure:      func(c *memberlist.Config) { c.GossipToTheDeadTime = 0 },
	}, testDeps(seeds...))
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { _ = g.Run(t.Context()) }) // it has no error
	t.Cleanup(func() {
		running.Wait()
		if err := g.Close(time.Millisecond); err != nil {
			t.Error(err)
		}
	})
	return g
}

var poller = poll.Every(10 * time.Millisecond).For(testWait)

func TestNodesMeetThroughASeedAndHearUpdates(t *testing.T) {
	t.Parallel()
	first := open(t, "n1")
	second := open(t, "n2", first.BoundAddr())
	poller.Until(t, "n2 has asked its seed", second.SeedsAsked)
	if p, found := second.Find("n1"); !found || p.Gossip != first.SeenAs() {
		t.Errorf("after asking its seed, n2 sees %+v", second.Peers())
	}
	second.Update(time.Millisecond, func(m *Meta) { m.Leaving = true })
	poller.Until(t, "n1 hears that n2 is leaving", func() bool { return first.Leaving("n2") })
}

// A node that had left gossip a quarter of a minute earlier panicked in its stop, when it announced that it was leaving.
func TestNothingIsAnnouncedAfterLeaving(t *testing.T) {
	t.Parallel()
	g := open(t, "n1")
	if err := g.Leave(time.Second); err != nil {
		t.Fatal(err)
	}
	poller.Until(t, "memberlist has forgotten the process", func() (forgotten bool) {
		defer func() { forgotten = recover() != nil }() // its panic is the only sign
		return g.list.LocalNode().Name == ""
	})
	g.Update(time.Millisecond, func(m *Meta) { m.Leaving = true })
}

func TestAnHTTPRequestIsAnsweredAndNotPassedOn(t *testing.T) {
	t.Parallel()
	caller, accepted := net.Pipe()
	var serving sync.WaitGroup
	defer serving.Wait()
	serving.Go(func() {
		defer accepted.Close()
		conn := &sniffingConn{Conn: accepted, httpAnswer: []byte("wrong port")}
		if n, err := conn.Read(make([]byte, 64)); n != 0 || err != io.EOF {
			t.Errorf("memberlist reads %d bytes, %v", n, err)
		}
	})
	if _, err := io.WriteString(caller, "GET / HTTP/1.1\r\n"); err != nil {
		t.Error(err)
	}
	if answer, err := io.ReadAll(caller); string(answer) != "wrong port" {
		t.Errorf("the caller reads %q, %v", answer, err)
	}
}
