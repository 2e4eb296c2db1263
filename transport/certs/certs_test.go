package certs

import (
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/memnet"
)

func check(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func nodeOf(t *testing.T) (*Authority, *Store) {
	a, err := OpenAuthority(t.TempDir(), time.Now())
	check(t, err)
	check(t, a.IssueNode("n1", []string{"n1.example"}, time.Now().Add(time.Hour)))
	s, err := Open(filepath.Join(a.dir, "n1"))
	check(t, err)
	return a, s
}

// A renewal keeps the hosts. One that is half done, or whose files are not a node's, leaves what is in use.
func TestReload(t *testing.T) {
	t.Parallel()
	a, s := nodeOf(t)
	until := time.Now().Add(2 * time.Hour).Truncate(time.Second)
	check(t, a.IssueNode("n1", nil, until), a.IssueClient("app", until), a.nodeCertificate("n1").VerifyHostname("n1.example"))
	if changed, err := s.Reload(); !changed || !s.Expires().Equal(until) || a.IssueClient("n1", until) == nil {
		t.Fatalf("until %v: %v", s.Expires(), err)
	}
	used := s.current.Load()
	for _, name := range []string{"tls.key", "tls.crt"} {
		check(t, os.Rename(filepath.Join(a.dir, "app", name), filepath.Join(s.dir, name)))
		if _, err := s.Reload(); err == nil || s.current.Load() != used {
			t.Errorf("a client's %s was taken", name)
		}
	}
}

// The renewal that mended a lost key dropped the hosts.
func TestHostsOutliveTheKey(t *testing.T) {
	t.Parallel()
	a, s := nodeOf(t)
	check(t, os.Remove(filepath.Join(s.dir, "tls.key")), a.IssueNode("n1", nil, time.Now().Add(time.Hour)))
	check(t, a.nodeCertificate("n1").VerifyHostname("n1.example"))
}

// While an authority is changed its key may be that of any certificate that is trusted.
func TestTheSecondAuthoritySigns(t *testing.T) {
	t.Parallel()
	old, _ := nodeOf(t)
	next, _ := nodeOf(t)
	check(t, writeFiles(next.dir, file{"ca.crt", append(old.trusted, next.trusted...)}))
	both, err := OpenAuthority(next.dir, time.Now())
	check(t, err)
	check(t, both.IssueNode("n2", nil, time.Now().Add(time.Hour)), both.nodeCertificate("n2").CheckSignatureFrom(next.pair.Leaf))
}

// Connections that say nothing keep nobody out, and each ends under a name.
func TestHalfOpenConnections(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, s := nodeOf(t)
		network, refused := memnet.New(), make(chan error, 2*maxHandshakes)
		inner, err := network.Listen("n1")
		check(t, err)
		ln := Listen(inner, Port{Config: s.ForPeers, Refused: func(_ net.Addr, why error) { refused <- why }})
		defer ln.Close()
		var conn net.Conn
		for range maxHandshakes + 3 {
			conn, err = network.Dialer("n2")(t.Context(), "n1")
			check(t, err)
			defer conn.Close()
			synctest.Wait()
		}
		ours, err := s.Connect(t.Context(), conn)
		check(t, err)
		theirs, err := ln.Accept()
		check(t, err)
		time.Sleep(2 * handshakeTimeout)
		for i := range maxHandshakes + 2 {
			if err := <-refused; i < 3 && !errors.Is(err, ErrMany) || i >= 3 && !errors.Is(err, ErrSlow) {
				t.Fatalf("connection %d: %v", i, err)
			}
		}
		_, err = io.WriteString(ours, "hello")
		check(t, err, ours.Close())
		if text, err := io.ReadAll(theirs); string(text) != "hello" {
			t.Errorf("%q, %v", text, err)
		}
	})
}

// A certificate for 24 hours was reported as expiring from its first second.
func TestRenewalFollowsTheLifetime(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	a, s := nodeOf(t)
	for _, c := range []struct{ lifetime, fineWith, dueWith time.Duration }{
		{lifetime: 10 * time.Minute, fineWith: 6 * time.Minute, dueWith: 4 * time.Minute},
		{lifetime: day, fineWith: 8 * time.Hour, dueWith: 6 * time.Hour},
		{lifetime: 365 * day, fineWith: 15 * day, dueWith: 13 * day},
	} {
		end := a.now.Add(c.lifetime)
		check(t, a.IssueNode("n1", nil, end))
		_, err := s.Reload()
		check(t, err)
		if s.NeedsRenewal(end.Add(-c.fineWith)) != nil || s.NeedsRenewal(end.Add(-c.dueWith)) == nil {
			t.Errorf("%+v does not hold", c)
		}
	}

	// Short-lived certificates of the nodes must not hide that their CA is about to expire.
	old, err := OpenAuthority(t.TempDir(), time.Now().AddDate(-authorityYears, 0, 10))
	check(t, err)
	old.now = time.Now()
	check(t, old.IssueNode("n1", nil, old.now.Add(day)))
	s, err = Open(filepath.Join(old.dir, "n1"))
	check(t, err)
	if c := s.NeedsRenewal(old.now); c == nil || !c.IsCA {
		t.Error("the CA is not reported ten days before its end")
	}
}
