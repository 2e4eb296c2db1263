package node

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/carillon-timers/carillon/client"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/certs"
)

var updateTables = flag.Bool("update", false, "write the tables of docs/operations/security.md")

// makeCerts makes an authority with nodes, and the clients app and, expired, old.
func makeCerts(t *testing.T, nodes ...string) string {
	dir, year := t.TempDir(), time.Now().AddDate(1, 0, 0)
	a := must(certs.OpenAuthority(dir, time.Now()))
	err := cmp.Or(a.IssueClient("app", year), a.IssueClient("old", time.Now().Add(-time.Minute)))
	for _, node := range nodes {
		err = cmp.Or(err, a.IssueNode(node, []string{firstHost}, year))
	}
	return must(dir, err)
}

// securedNode is a node with TLS and authentication, and an identity provider.
type securedNode struct {
	*testNode
	t            *testing.T
	cluster      *testCluster
	certs, first string
	secrets      []string
	mu           sync.Mutex
	log          bytes.Buffer
}

func (l *securedNode) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.log.Write(b)
}

// providerKey is that of the identity provider.
var providerKey = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))

func providerKeySet() []byte {
	return must(json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: providerKey.Public()}}}))
}

// writeTemp writes a file that lasts as long as the test, and returns its path.
func writeTemp(t *testing.T, content []byte) string {
	path := filepath.Join(t.TempDir(), "file")
	return must(path, os.WriteFile(path, content, 0o600))
}

// startSecuredNode takes the keys of the identity provider from a file or a URL.
func (c *testCluster) startSecuredNode(keys string) *securedNode {
	l := &securedNode{t: c.t, cluster: c, certs: makeCerts(c.t, "n1")}
	config := c.config("n1", 1)
	config.TLS = TLSConfig{Dir: filepath.Join(l.certs, "n1"), Clients: true}
	config.Auth = AuthConfig{Required: true, JWTKeys: keys, JWTIssuer: "idp", JWTAudience: "carillon", AuditTimers: true}
	l.testNode = c.startWith(config, Deps{
		FirstToken: func(secret string) { l.first = secret },
		Logger:     slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelDebug})),
	})
	c.waitReady()
	l.secrets = []string{l.first}
	return l
}

func (l *securedNode) client(secret string, change ...func(*client.Config)) *client.Client {
	config := client.Config{Addrs: []string{l.Addrs().Client}, TLS: filepath.Join(l.certs, "app"), Token: secret}
	for _, f := range change {
		f(&config)
	}
	return l.cluster.dial(config)
}

func (l *securedNode) token(name, role, namespace, prefix string) string {
	token := must(l.client(l.first).CreateToken(l.t.Context(), client.Token{
		Name:       name,
		Roles:      strings.Fields(role),
		Namespaces: []string{namespace},
		Prefix:     prefix,
	}))
	l.secrets = append(l.secrets, token.Secret)
	return token.Secret
}

func (l *securedNode) jwt(key ed25519.PrivateKey, lasts time.Duration) string {
	return must(jwt.Signed(must(jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: key}, nil))).Claims(map[string]any{
		"iss":                 "idp",
		"aud":                 "carillon",
		"sub":                 "svc",
		"exp":                 time.Now().Add(lasts).Unix(),
		"carillon_roles":      "admin",
		"carillon_namespaces": []string{"*"},
	}).Serialize())
}

// tls trusts the node, and shows the certificate of a directory, if one is named, whoever has issued it.
func (l *securedNode) tls(certDir string) *tls.Config {
	c := &tls.Config{RootCAs: x509.NewCertPool()}
	c.RootCAs.AppendCertsFromPEM(must(os.ReadFile(filepath.Join(l.certs, "ca.crt"))))
	if certDir != "" {
		pair := must(tls.LoadX509KeyPair(filepath.Join(certDir, "tls.crt"), filepath.Join(certDir, "tls.key")))
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	}
	return c
}

// dialTLS is tls.Dial on the node's network.
func (l *securedNode) dialTLS(addr string, config *tls.Config) *tls.Conn {
	config.ServerName = "localhost"
	conn := tls.Client(must(l.cluster.network.dial(l.t.Context(), addr)), config)
	return must(conn, conn.HandshakeContext(l.t.Context()))
}

var reasonInJSON = regexp.MustCompile(`"reason":\s*"(\w+)"`)

// overHTTP is the code and the reason of the answer; headers are keys and values.
func (c *testCluster) overHTTP(config *tls.Config, url, body string, headers ...string) string {
	ask := must(http.NewRequest(http.MethodPost, url, strings.NewReader(body)))
	if ask.Header.Set("Content-Type", "application/json"); body == "" {
		ask.Method = http.MethodGet
	}
	for i := 0; i < len(headers); i += 2 {
		ask.Header.Set(headers[i], headers[i+1])
	}
	ask.Host = ask.Header.Get("Host")
	transport := &http.Transport{DialContext: c.network.dialContext, TLSClientConfig: config, DisableKeepAlives: true}
	answer, err := transport.RoundTrip(ask)
	if err != nil {
		return err.Error()
	}
	defer answer.Body.Close()
	if m := reasonInJSON.FindSubmatch(must(io.ReadAll(answer.Body))); m != nil {
		return fmt.Sprintf("%d %s", answer.StatusCode, m[1])
	}
	return fmt.Sprint(answer.StatusCode)
}

// overGRPC is the reason of the first answer to a request, of a call or a stream.
func (l *securedNode) overGRPC(secret, method string, request any) string {
	conn := l.cluster.conn("n1", grpc.WithTransportCredentials(credentials.NewTLS(l.tls(filepath.Join(l.certs, "app")))))
	defer conn.Close()
	ctx := metadata.AppendToOutgoingContext(l.t.Context(), "authorization", strings.TrimSpace("Bearer "+secret))
	stream := must(conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, "/carillon.v1."+method))
	if _ = stream.SendMsg(request); method != "Deliveries/Work" { // RecvMsg tells
		_ = stream.CloseSend()
	}
	f := carillonv1.FailureOf(status.Convert(stream.RecvMsg(&emptypb.Empty{})))
	return cmp.Or(f.Reason, f.Code.String())
}

// Each credential is tried on each port. The tables of the manual are what is expected.
func TestAccessControl(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		l := newTestCluster(t, 2).startSecuredNode(writeTemp(t, providerKeySet()))
		const page, begin, end = "../docs/operations/security.md", "-run AccessControl -update -->\n", "<!-- end of the tables"
		tables := l.tokenTable() + l.certificateTable()
		before, rest, _ := strings.Cut(string(must(os.ReadFile(page))), begin)
		if want, after, _ := strings.Cut(rest, end); *updateTables {
			must(0, os.WriteFile(page, []byte(before+begin+tables+end+after), 0o644))
		} else if tables != want {
			t.Errorf("the ports answer\n%s\nthe manual says\n%s", tables, want)
		}
		l.everyCallNeedsAToken()
		l.prefixes()
		l.deliveries()
		l.expiry()
		l.cancel()
		<-l.done
		l.nothingLeaks()
	})
}

func (l *securedNode) tokenTable() string {
	revoked, reader, worker := l.token("gone", "admin", "*", ""), l.token("reader", "read", "*", ""), l.token("worker", "work", "*", "")
	must(l.client(l.first).RevokeToken(l.t.Context(), "gone"))
	app, url := l.tls(filepath.Join(l.certs, "app")), "https://"+l.Addrs().HTTP
	table := "\n| token | gRPC call | Work stream | HTTP call | `/metrics` | `/readyz` |\n|---|---|---|---|---|---|\n"
	for _, key := range []struct{ name, secret, forWork string }{
		{"right", l.first, ""},
		{"right JWT", l.jwt(providerKey, time.Hour), ""},
		{"none", "", ""},
		{"wrong", l.first[:20], ""},
		{"wrong role", worker, reader},
		{"other tenant", l.token("other", "admin", "other", ""), ""},
		{"expired", l.jwt(providerKey, -time.Minute), ""},
		{
			"JWT of an unknown authority",
			l.jwt(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{1}, ed25519.SeedSize)), time.Hour),
			"",
		},
		{"revoked", revoked, ""},
	} {
		bearer := []string{"Authorization", "Bearer " + key.secret}
		table += fmt.Sprintf("| %s | %s | %s | %s | %s | %s |\n", key.name,
			l.overGRPC(key.secret, "Timers/Count", &carillonv1.CountRequest{}),
			l.overGRPC(cmp.Or(key.forWork, key.secret), "Deliveries/Work", &carillonv1.WorkRequest{
				Start: &carillonv1.WorkStart{Queue: "q"},
			}),
			l.cluster.overHTTP(app, url+"/v1/timers/count", "{}", bearer...),
			l.cluster.overHTTP(app, url+"/metrics", "", bearer...),
			l.cluster.overHTTP(app, url+"/readyz", "", bearer...))
	}
	return table
}

func (l *securedNode) certificateTable() string {
	a := l.Addrs()
	knock := func(config *tls.Config, addr string) string { // each port says something to HTTP, or hangs up, once it has let somebody in
		conn := l.dialTLS(addr, config)
		defer conn.Close()
		_, _ = io.WriteString(conn, "GET /metrics HTTP/1.0\r\nAuthorization: Bearer "+l.first+"\r\n\r\n")
		answer, err := io.ReadAll(conn)
		if m := reasonInJSON.FindSubmatch(answer); m != nil {
			return fmt.Sprintf("%s %s", answer[9:12], m[1])
		} else if _, alert, ok := strings.Cut(fmt.Sprint(err), "remote error: tls: "); ok {
			return "alert: " + alert
		}
		return "let in"
	}
	table := fmt.Sprintf("\n| certificate | client port | HTTP port | peer port |\n|---|---|---|---|\n| no TLS | %s | %s | %s |\n",
		l.cluster.overHTTP(nil, "http://"+a.Client, ""),
		l.cluster.overHTTP(nil, "http://"+a.HTTP+"/readyz", ""),
		l.cluster.overHTTP(nil, "http://"+a.Peer, ""))
	for _, key := range [][2]string{
		{"none", ""},
		{"a client's", filepath.Join(l.certs, "app")},
		{"a node's", filepath.Join(l.certs, "n1")},
		{"expired", filepath.Join(l.certs, "old")},
		{"of an unknown authority", filepath.Join(makeCerts(l.t, "n2"), "n2")},
	} {
		c := l.tls(key[1])
		table += fmt.Sprintf("| %s | %s | %s | %s |\n", key[0], knock(c, a.Client), knock(c, a.HTTP), knock(c, a.Peer))
	}
	return table + "\n"
}

// everyCallNeedsAToken goes through the contract, so that no call that is added stands open, or reaches another tenant.
func (l *securedNode) everyCallNeedsAToken() {
	other := l.token("other-2", "admin", "other", "")
	// These calls concern no tenant, the last six only while their requests are empty.
	aboutNoTenant := regexp.MustCompile(`/(Status|Members|Shards|Vitals|History|Preview|` +
		`ScheduleBatch|CancelBatch|Work|Ack|Nack|ExtendLease)$`)
	calls := 0
	for file := range func(yield func(protoreflect.FileDescriptor) bool) {
		protoregistry.GlobalFiles.RangeFilesByPackage("carillon.v1", yield)
	} {
		for i := range file.Services().Len() {
			for service, k := file.Services().Get(i), 0; k < service.Methods().Len(); k++ {
				method := fmt.Sprintf("%s/%s", service.Name(), service.Methods().Get(k).Name())
				none, foreign := l.overGRPC("", method, &emptypb.Empty{}), l.overGRPC(other, method, &emptypb.Empty{})
				if calls++; none != "TOKEN_MISSING" || (foreign == "OTHER_TENANT") == aboutNoTenant.MatchString(method) {
					l.t.Errorf("%s: %s without a token, %s for another tenant", method, none, foreign)
				}
			}
		}
	}
	if calls < 30 {
		l.t.Errorf("only %d calls", calls)
	}
}

// prefixes: of a batch only those items are refused that are not the token's, and a list shows nothing beside them.
func (l *securedNode) prefixes() {
	ctx, carts := l.t.Context(), l.client(l.token("carts", "schedule read", "default", "cart/"))
	results, _ := carts.ScheduleBatch(ctx, []client.Timer{
		{ID: "cart/1", After: time.Hour, Queue: "q", Payload: []byte("private")},
		{ID: "order/1", After: time.Hour, Queue: "q"},
	})
	_, cancel := carts.Cancel(ctx, "order/1")
	_, wide := carts.Count(ctx, client.CountQuery{Prefix: "car"})
	_, narrow := carts.Count(ctx, client.CountQuery{Prefix: "cart/"})
	for i, err := range []error{results[0].Err, narrow, results[1].Err, cancel, wide} {
		if i < 2 && err != nil || i >= 2 && client.Reason(err) != "OTHER_TENANT" {
			l.t.Errorf("call %d: %v", i, err)
		}
	}
}

// deliveries: only the token that came with one answers it, for its own tenant; and who is revoked works no more.
func (l *securedNode) deliveries() {
	ctx, admin, secret := l.t.Context(), l.client(l.first), l.token("mailer", "work", "default", "")
	must(admin.Schedule(ctx, client.Timer{ID: "mail", After: time.Millisecond, Queue: "mail", Retry: client.RetryPolicy{Lease: time.Hour}}))
	came, done, ended, worker := make(chan client.Delivery, 1), make(chan struct{}), make(chan error), l.client(secret)
	go func() {
		ended <- worker.Work(ctx, "mail", func(_ context.Context, d client.Delivery) error {
			came <- d
			<-done
			return nil
		}, client.WorkOptions{DrainTimeout: time.Second})
	}()
	d := <-came
	guessed := raftfsm.Token{
		Shard:     uint32(d.Shard),
		Epoch:     uint64(d.Epoch),
		Revision:  uint64(d.Revision),
		Namespace: "default",
		ID:        "mail",
	}.Append(nil)
	ack := func(secret string, token []byte) string {
		return l.overGRPC(secret, "Deliveries/Ack", &carillonv1.AckRequest{Tokens: [][]byte{token}})
	}
	answers := fmt.Sprintln(
		ack(secret, guessed),
		ack(secret, bytes.Replace(d.Token, []byte("mail"), []byte("mall"), 1)),
		ack(l.token("other-3", "work", "other", ""), d.Token),
		must(admin.Get(ctx, "mail")).State,
		ack(secret, d.Token),
		must(admin.Get(ctx, "mail")).State,
	)
	if want := "INVALID_FIELD INVALID_FIELD OTHER_TENANT firing OK fired\n"; answers != want {
		l.t.Errorf("got %swant %s", answers, want)
	}
	close(done)
	must(admin.RevokeToken(ctx, "mailer"))
	must(admin.Schedule(ctx, client.Timer{ID: "later", After: time.Millisecond, Queue: "mail"}))
	if err := <-ended; client.Reason(err) != "TOKEN_REVOKED" || len(came) > 0 {
		l.t.Errorf("the worker got %d more, and ended with %v", len(came), err)
	}
}

// expiry: a worker whose JWT ends goes on with the next.
func (l *securedNode) expiry() {
	worker := l.client("", func(c *client.Config) {
		c.TokenSource = func(context.Context) (string, error) { return l.jwt(providerKey, 5*time.Second), nil }
	})
	came := work(l.t, worker, "fresh")
	must(worker.Schedule(l.t.Context(), client.Timer{ID: "fresh", After: 6 * time.Second, Queue: "fresh"}))
	came.wait(l.t, "fresh", 1)
	_ = worker.Close()
}

func (l *securedNode) nothingLeaks() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, line := range []string{
		`who=admin from=\S+ call=RevokeToken outcome=OK request=.*mailer`,
		`who=carts from=\S+ call=Schedule outcome=OK namespace=default id=cart/1`,
		`outcome=TOKEN_MISSING`,
	} {
		if !regexp.MustCompile("msg=audit .*" + line).Match(l.log.Bytes()) {
			l.t.Errorf("the log has no line %s", line)
		}
	}
	look := func(where string, text []byte, secrets []string) {
		for i, secret := range secrets {
			if bytes.Contains(text, []byte(secret)) {
				l.t.Errorf("secret %d is in %s", i, where)
			}
		}
	}
	look("the log", l.log.Bytes(), append(l.secrets, "private"))
	must(0, filepath.WalkDir(l.config.Dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			look(path, must(os.ReadFile(path)), l.secrets)
		}
		return err
	}))
}
