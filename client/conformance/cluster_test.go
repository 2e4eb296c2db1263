package conformance

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// cluster is the three servers, and what the runner does to them.
type cluster struct {
	*local.Cluster
	admin      *client.Client
	adminToken string
	tls        string // the directory with the cluster's authority
	otherTLS   string // a directory with another authority

	token     string   // the secret of the newest token that was issued
	tokenFile string   // holds that secret
	issued    int      // counts the tokens
	valid     []string // the names of the tokens that are not revoked, oldest first
}

func startCluster(t *testing.T) *cluster {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	servers, err := local.NewCluster(*binary, dir, 3, 6, "--timeouts", "2")
	check(err)
	t.Cleanup(servers.Stop)
	c := &cluster{Cluster: servers, otherTLS: filepath.Join(dir, "other"), tokenFile: filepath.Join(dir, "issued")}
	c.tls, c.adminToken, err = c.Lock(dir)
	check(err)
	check(exec.Command(*binary, "cert", c.otherTLS, "--nodes", "other").Run())
	// To cut two nodes apart, a proxy reads the first bytes of each connection between nodes. In the mode "allow" these
	// connections are plain, while clients still get TLS.
	for _, node := range c.Nodes {
		node.Args[slices.Index(node.Args, "--tls-mode")+1] = "allow"
	}
	check(c.AddProxies())
	check(c.Start())

	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	check(c.WaitReady(ctx))
	c.admin, err = client.Dial(ctx, client.Config{Addrs: c.Addrs(), TLS: c.tls, Token: c.adminToken})
	check(err)
	t.Cleanup(func() { c.admin.Close() })
	return c
}

// environment leads a driver to the cluster.
func (c *cluster) environment() []string {
	var urls []string
	for _, node := range c.Nodes {
		urls = append(urls, "https://"+node.HTTP)
	}
	return []string{
		"CARILLON_URL=" + strings.Join(urls, ","),
		"CARILLON_ADDR=" + strings.Join(c.Addrs(), ","),
		"CARILLON_TLS=" + c.tls,
		"CARILLON_TOKEN=" + c.adminToken,
		"PYTHONPATH=../python",
	}
}

// act takes a step that begins with "!".
func (c *cluster) act(ctx context.Context, action string, namespaces []string) error {
	words := strings.Fields(action)
	last := words[len(words)-1]
	switch {
	case words[0] == "wait":
		length, err := time.ParseDuration(last)
		if err != nil {
			return err
		}
		return local.Pause(ctx, length)
	case action == "limit each namespace to one timer":
		return c.createNamespaces(ctx, namespaces, client.NamespaceSettings{MaxTimers: new(int64(1))})
	case action == "give each namespace a retention":
		return c.createNamespaces(ctx, namespaces, client.NamespaceSettings{Retention: new(time.Hour)})
	case action == "issue a token":
		return c.issueToken(ctx, namespaces)
	case action == "revoke the oldest token":
		return c.revokeTokens(ctx, 1)
	case action == "revoke all tokens":
		return c.revokeTokens(ctx, len(c.valid))
	case words[0] == "cut":
		return c.cut(ctx, words[1], last)
	case action == "heal the cut":
		return c.Proxies.Heal()
	case strings.HasPrefix(action, "kill the leader "):
		return c.killLeader(ctx, last)
	case words[0] == "restart":
		if err := c.node(last).Start(); err != nil {
			return err
		}
		return c.node(last).WaitReady(ctx)
	}
	return fmt.Errorf("invalid action %q", action)
}

func (c *cluster) node(name string) *local.Node {
	return c.Nodes[slices.IndexFunc(c.Nodes, func(n *local.Node) bool { return n.Name == name })]
}

// cut returns when the cluster has noticed the cut, which proves that it works.
func (c *cluster) cut(ctx context.Context, a, b string) error {
	if err := c.awaitLeader(ctx, b); err != nil {
		return err
	}
	c.Proxies.Cut(a, b)
	namesCut := func(t client.ReplicaTrouble) bool { return strings.Contains(t.Reason, " cannot reach ") }
	return poller.Retry(ctx, func() error {
		status, err := c.admin.Status(ctx)
		if err == nil && !slices.ContainsFunc(status.Troubles, namesCut) {
			return fmt.Errorf("the status does not name the cut: %+v", status.Troubles)
		}
		return err
	})
}

// awaitLeader waits until a node leads a shard: a fault of any other node would prove little.
func (c *cluster) awaitLeader(ctx context.Context, name string) error {
	return poller.Retry(ctx, func() error {
		shards, err := c.admin.Shards(ctx)
		if err == nil && !slices.ContainsFunc(shards, func(s client.Shard) bool { return s.Leader == name }) {
			return fmt.Errorf("%s leads no shard", name)
		}
		return err
	})
}

func (c *cluster) killLeader(ctx context.Context, name string) error {
	err := c.awaitLeader(ctx, name)
	c.node(name).Kill()
	return err
}

func (c *cluster) createNamespaces(ctx context.Context, namespaces []string, settings client.NamespaceSettings) error {
	for _, name := range namespaces {
		_, err := c.admin.CreateNamespace(ctx, name, settings)
		if err != nil {
			return err
		}
	}
	return nil
}

// issueToken makes a token, and puts it into the token file in one step, as a secret manager does.
func (c *cluster) issueToken(ctx context.Context, namespaces []string) error {
	c.issued++
	token, err := c.admin.CreateToken(ctx, client.Token{
		Name:       fmt.Sprint("worker-", c.issued),
		Roles:      []string{"schedule", "work", "read"},
		Namespaces: namespaces,
	})
	if err != nil {
		return err
	}
	c.token = token.Secret
	c.valid = append(c.valid, token.Name)
	if err := os.WriteFile(c.tokenFile+".new", []byte(token.Secret), 0o600); err != nil {
		return err
	}
	return os.Rename(c.tokenFile+".new", c.tokenFile)
}

func (c *cluster) revokeTokens(ctx context.Context, count int) error {
	for _, name := range c.valid[:count] {
		if _, err := c.admin.RevokeToken(ctx, name); err != nil {
			return err
		}
	}
	c.valid = c.valid[count:]
	return nil
}
