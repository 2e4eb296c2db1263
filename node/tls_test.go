package node

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/transport/certs"
)

// Nodes of neighbouring modes are one cluster, so a running one gets from none to require node by node. A node that
// skips a step is not heard.
func TestTLSModes(t *testing.T) {
	t.Parallel()
	for _, modes := range [][2]string{{"", TLSAllow}, {TLSAllow, TLSPrefer}, {TLSPrefer, TLSRequire}, {TLSRequire, TLSAllow}} {
		t.Run(fmt.Sprint(modes), func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				c, dir := newTestCluster(t, 2), makeCerts(t, "n1", "n2")
				for i, mode := range modes {
					config := c.config(fmt.Sprint("n", i+1), 2)
					if mode != "" {
						config.TLS = TLSConfig{Dir: filepath.Join(dir, config.ID), Mode: mode}
					}
					c.start(config)
				}
				if modes[0] == TLSRequire {
					poller.Eventually(t, func() error {
						if !c.nodes["n2"].gossip.SeedsAsked() {
							return errors.New("n2 has not asked n1 yet")
						}
						return nil
					})
					if len(c.nodes["n1"].gossip.Peers()) > 1 || len(c.nodes["n2"].gossip.Peers()) > 1 {
						t.Error("gossip without a key was heard")
					}
					return
				}
				c.waitReady()
				cl := c.dial(client.Config{Addrs: []string{c.nodes["n2"].Addrs().Client}, TLS: dir})
				for i := range 10 {
					must(cl.Schedule(t.Context(), client.Timer{ID: fmt.Sprint(i), After: time.Millisecond, Queue: "q"}))
				}
				work(t, cl, "q").wait(t, "", 10)
				poller.Eventually(t, func() error {
					problems := fmt.Sprint(must(cl.Status(t.Context())).Troubles)
					if strings.Count(problems, "that of others "+modes[1]) != 1 {
						return fmt.Errorf("problems: %s", problems)
					}
					return nil
				})
			})
		})
	}
}

// New files count while the node runs.
func TestCertificatesAreRenewedInPlace(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		l := newTestCluster(t, 2).startSecuredNode(writeTemp(t, providerKeySet()))
		soon, key := time.Now().Add(50*time.Hour).Truncate(time.Second), bytes.Repeat([]byte{7}, 32)
		must(0, os.WriteFile(filepath.Join(l.certs, "gossip.keys"), []byte("\ufeff"+base64.StdEncoding.EncodeToString(key)+"\r\n"), 0o600))
		admin := l.client(l.first)
		must(0, must(certs.OpenAuthority(l.certs, time.Now().AddDate(-1, 0, 0))).IssueNode("n1", []string{firstHost}, soon))
		poller.Eventually(t, func() error {
			conn := l.dialTLS(l.Addrs().HTTP, l.tls(""))
			defer conn.Close()
			var secured memberlist.Config
			l.ports.SecureGossip(&secured)
			ends := conn.ConnectionState().PeerCertificates[0].NotAfter
			keys := secured.Keyring.GetKeys()
			problems := fmt.Sprint(must(admin.Status(t.Context())).Troubles)
			if !ends.Equal(soon) || len(keys) != 1 || !bytes.Equal(keys[0], key) || !strings.Contains(problems, "2 more days: renew it") {
				return fmt.Errorf("ends %v, %d keys, problems %s", ends, len(keys), problems)
			}
			return nil
		})
	})
}

func TestClientsAreToldWhatIsWrongWithTheirTLS(t *testing.T) {
	t.Parallel()
	l := newRealCluster(t, 1).startSecuredNode(writeTemp(t, providerKeySet()))
	for certDir, want := range map[string]string{
		"":           "needs TLS",
		makeCerts(t): "unknown authority",
		l.certs:      "certificate required",
		t.TempDir():  "a directory with ca.crt",
	} {
		_, err := l.cluster.tryDial(client.Config{Addrs: []string{l.Addrs().Client}, TLS: certDir, Token: l.first})
		if _, invalid := errors.AsType[*client.InvalidError](err); !invalid || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
