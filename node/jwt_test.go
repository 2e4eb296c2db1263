package node

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/node/internal/metadata"
)

// The JWT of a tenant whose namespace was deleted went on, and without quotas.
func TestJWTEndsWithItsNamespace(t *testing.T) {
	t.Parallel()
	c, ctx := newRealCluster(t, 2), t.Context()
	l := c.startSecuredNode(c.serve(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(providerKeySet()) }))
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: providerKey}, nil))
	token := must(jwt.Signed(signer).Claims(map[string]any{
		"iss": "idp", "aud": "carillon", "sub": "svc", "exp": time.Now().Add(time.Hour).Unix(),
		"carillon_roles": "read", "carillon_namespaces": "shop",
	}).Serialize())
	expect := func(want string) {
		t.Helper()
		url, config := "https://"+l.Addrs().HTTP+"/v1/timers/count", l.tls(filepath.Join(l.certs, "app"))
		if got := c.overHTTP(config, url, `{"namespace":"shop"}`, "Authorization", "Bearer "+token); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	admin := l.client(l.first)
	must(admin.DeleteNamespace(ctx, "shop"))
	expect("401 TOKEN_REVOKED")
	poller.Eventually(t, func() error {
		if l.state().Tenancy.Namespaces["shop"].GetDeleting() {
			return metadata.DeletingError("namespace", "shop")
		}
		return nil
	})
	expect("401 TOKEN_REVOKED")
	must(admin.CreateNamespace(ctx, "shop", client.NamespaceSettings{}))
	expect("200")
}

// One JWT matches several rules. Each role must count only in the namespaces of its rule, on every path.
func TestRulesGiveAJWTDifferentRolesInEachNamespace(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const rules = `
- {when: {groups: shop}, roles: admin, namespaces: shop}
- {when: {groups: audit}, roles: read, namespaces: billing}
- {when: {groups: audit}, roles: work, namespaces: mail}
`
		ctx, dir := t.Context(), t.TempDir()
		write := func(name, text string) string {
			return must(filepath.Join(dir, name), os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		}
		c := newTestCluster(t, 2)
		config := c.config("n1", 1)
		config.Webhooks.Allow = []string{"127.0.0.1"}
		config.Auth = AuthConfig{
			Required:       true,
			AdminTokenFile: write("admin", strings.Repeat("a", minAdminToken)),
			JWTKeys:        write("keys", string(providerKeySet())),
			JWTIssuer:      "idp",
			JWTAudience:    "carillon",
			JWTRulesFile:   write("rules", rules),
		}
		n := c.start(config)
		c.waitReady()
		token := must(jwt.Signed(must(jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: providerKey}, nil))).Claims(map[string]any{
			"iss": "idp", "aud": "carillon", "sub": "s", "exp": time.Now().Add(time.Hour).Unix(), "groups": []string{"shop", "audit"},
		}).Serialize())
		dial := func(token, namespace string) *client.Client {
			return c.dial(client.Config{Addrs: []string{n.Addrs().Client}, Token: token, Namespace: namespace})
		}
		for namespace, want := range map[string]string{"shop": "hidden", "billing": "CARILLON-REDACTED"} {
			hook := client.Timer{ID: "h", After: time.Hour, Webhook: "http://127.0.0.1:1", Headers: map[string]string{"Cookie": "hidden"}}
			must(dial(strings.Repeat("a", minAdminToken), namespace).Schedule(ctx, hook))
			if got := must(dial(token, namespace).Get(ctx, "h")).Headers["Cookie"]; got != want {
				t.Errorf("in %s the header is %q, want %q", namespace, got, want)
			}
		}
		for _, call := range []struct{ path, body, want string }{
			{"/v1/timers/cancel", `{"namespace":"shop","id":"h"}`, "200"},
			{"/v1/timers/cancel", `{"namespace":"billing","id":"h"}`, "403 OTHER_TENANT"},
			{"/v1/timers/cancelBatch", `{"items":[{"namespace":"billing","id":"h"}]}`, "200 OTHER_TENANT"},
			{"/v1/timers/count", `{"namespace":"mail"}`, "403 OTHER_TENANT"},
			{"/v1/queues/pause", `{"namespace":"billing","queue":"q"}`, "403 OTHER_TENANT"},
			{"/v1/deliveries/receive", `{"namespace":"mail","queue":"q","wait":"0.1s"}`, "200"},
			{"/v1/deliveries/receive", `{"namespace":"billing","queue":"q"}`, "403 OTHER_TENANT"},
			{"/v1/admin/listTokens", `{}`, "403 OTHER_TENANT"},
			{"/metrics", "", "403 OTHER_TENANT"},
		} {
			if got := c.overHTTP(nil, "http://"+n.Addrs().HTTP+call.path, call.body, "Authorization", "Bearer "+token); got != call.want {
				t.Errorf("%s %s: got %s, want %s", call.path, call.body, got, call.want)
			}
		}

		// A worker that loses its role by a change of the rules is sent away.
		must(dial(strings.Repeat("a", minAdminToken), "mail").Schedule(ctx, client.Timer{ID: "m", After: time.Millisecond, Queue: "q"}))
		err := dial(token, "mail").Work(ctx, "q", func(context.Context, client.Delivery) error {
			write("rules", strings.Replace(rules, "roles: work", "roles: read", 1))
			return nil
		}, client.WorkOptions{})
		if !strings.Contains(fmt.Sprint(err), "has the role work only in the namespace shop") {
			t.Errorf("the worker ended with %v", err)
		}
	})
}
