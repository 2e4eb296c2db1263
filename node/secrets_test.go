package node

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/carillon-timers/carillon/client"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// The planted secrets. Each says in its name where it was put, and has a 0 behind that.
const (
	// These are in timers, or in a namespace's settings.
	inQuery         = "PLANTEDtimerQuery0"
	inHeader        = "PLANTEDtimerHeader0"
	inCookie        = "PLANTEDtimerCookie0"
	inQueueHeader   = "PLANTEDtimerQueueHeader0"
	inNotify        = "PLANTEDtimerNotify0"
	inDefaultNotify = "PLANTEDtimerDefaultNotify0"
	// inRequest is in URLs that an admin pastes where none belongs.
	inRequest = "PLANTEDrequest0"
	// These are in the node's settings.
	inBucket     = "PLANTEDbucket0"
	inTracesURL  = "PLANTEDtraces0"
	inKeySetURL  = "PLANTEDkeySet0"
	inAdminToken = "PLANTEDadminToken0123456789"
	inSigningKey = "PLANTEDsigningKey012345678901234"
)

var plantedSecret = regexp.MustCompile(`PLANTED[A-Za-z]*0?`)

// walkRoles are the roles of the callers, the weakest first.
var walkRoles = []string{"read", "work", "schedule", "read,schedule", "admin"}

// maySee reports whether the response of a method may show a secret to a caller.
func maySee(roles string, method protoreflect.MethodDescriptor, secret string) bool {
	aboutCluster := method.Parent().Name() == "Cluster" && method.Name() != "Backup" // a support bundle is made of these
	switch {
	case secret == inBucket:
		return roles == "admin" && method.Name() == "Status"
	case strings.HasPrefix(inRequest, secret): // an error may quote only the beginning
		return roles == "admin"
	case strings.HasPrefix(secret, "PLANTEDtimer"):
		return !aboutCluster && (roles == "admin" || strings.Contains(roles, "schedule"))
	}
	return false
}

// The list of finished timers once showed a reader the credentials of webhooks, because a list of calls lacked it. So
// this test has no list: it calls every method of the contract with every role, over gRPC and HTTP.
func TestSecretsStayHidden(t *testing.T) {
	t.Parallel()
	w := startSecretWalk(t)
	stored := w.plant()
	for _, method := range contractMethods() {
		if mayHaveChanged := w.walk(method, stored); mayHaveChanged {
			stored = w.plant()
		}
	}
	for _, path := range []string{"/metrics", "/readyz", "/v1/finished?namespace=", "/v1/timers?namespace="} {
		if strings.HasSuffix(path, "=") {
			path += stored.namespace
		}
		body, code := w.overHTTP("read", http.MethodGet, path, nil)
		if found := plantedSecret.Find(body); found != nil || code != http.StatusOK {
			t.Errorf("GET %s: status %d, secret %q", path, code, found)
		}
	}

	w.cluster.stop("n1") // which sends the last spans
	w.searchOutput("the traces", w.traces.bytes(), "HTTP 410 Gone")
	log := bytes.ReplaceAll(w.log.bytes(), []byte(inBucket), nil) // the log tells the operator where the backups are
	w.searchOutput("the log", log,
		`msg=audit .*call=CreateNamespace outcome=OK .*notify.*127\.0\.0\.1`,
		`msg=audit .*call=UpdateNamespace outcome=INVALID_FIELD .*notify`,
		`msg=audit .*call=Schedule outcome=OK`,
		`msg="webhook failed" .*cannot serve`,
		`msg="failed to export traces"`,
		`answers 500`)
}

// searchOutput looks for secrets in something that the node has written. The patterns show that it has the lines which
// could have held one.
func (w *secretWalk) searchOutput(name string, output []byte, patterns ...string) {
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).Match(output) {
			w.t.Errorf("%s has nothing like %s", name, pattern)
		}
	}
	seen := map[string]bool{}
	for line := range bytes.Lines(output) {
		if secret := string(plantedSecret.Find(line)); secret != "" && !seen[secret] {
			seen[secret] = true
			w.t.Errorf("%s shows %s: %.500q", name, secret, line)
		}
	}
	for roles, token := range w.tokens {
		if bytes.Contains(output, []byte(token)) {
			w.t.Errorf("%s shows the token for %s", name, roles)
		}
	}
}

// capture keeps what is written to it.
type capture struct {
	mu      sync.Mutex
	written []byte
}

func (c *capture) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.written = append(c.written, b...)
	return len(b), nil
}

func (c *capture) bytes() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.written)
}

// secretWalk is a node with secrets in its settings, and its callers.
type secretWalk struct {
	t       *testing.T
	cluster *testCluster
	node    *testNode
	conn    *grpc.ClientConn
	// tokens has a token for each of walkRoles.
	tokens map[string]string
	// receiver is the URL of the server that stands for all others: webhooks, collector, bucket and identity provider.
	receiver    string
	log, traces capture
	namespaces  int
}

// ServeHTTP repeats the request in its response, as error pages do. The beginning of the path chooses the status.
func (w *secretWalk) ServeHTTP(response http.ResponseWriter, r *http.Request) {
	switch first, _, _ := strings.Cut(r.URL.Path[1:], "/"); first {
	case "ok":
	case "gone":
		response.WriteHeader(http.StatusGone)
	case "traces":
		_, _ = io.Copy(&w.traces, r.Body)
		response.WriteHeader(http.StatusBadRequest)
		return
	default:
		response.WriteHeader(http.StatusInternalServerError)
	}
	fmt.Fprintln(response, "cannot serve", r.URL, r.Header["Authorization"], r.Header["Cookie"])
}

func startSecretWalk(t *testing.T) *secretWalk {
	w := &secretWalk{t: t, cluster: newRealCluster(t, 2), tokens: map[string]string{"admin": inAdminToken}}
	w.receiver = w.cluster.serve(w.ServeHTTP)
	write := func(text string) string { return writeTemp(t, []byte(text)) }
	config := w.cluster.config("n1", 1)
	config.Webhooks.Allow = []string{"127.0.0.1"}
	config.Webhooks.SecretsFile = write("shop-1 whsec_" + inSigningKey)
	config.Traces = w.receiver + "/traces/" + inTracesURL
	config.Backups.To = "s3://backups/" + inBucket + "?region=here&endpoint=" + w.receiver
	config.Backups.Every = time.Second
	config.Auth = AuthConfig{
		Required:       true,
		AuditTimers:    true,
		AdminTokenFile: write(inAdminToken),
		JWTKeys:        w.receiver + "/keys?key=" + inKeySetURL,
		JWTIssuer:      "idp",
		JWTAudience:    "carillon",
	}
	logger := slog.New(slog.NewTextHandler(&w.log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	w.node = w.cluster.startWith(config, Deps{Logger: logger, LogLevel: new(slog.LevelVar)})
	w.cluster.waitReady()
	w.conn = w.cluster.conn("n1")

	admin := w.admin("")
	defer admin.Close()
	for i, roles := range walkRoles[:len(walkRoles)-1] {
		token := client.Token{Name: fmt.Sprint("caller-", i), Roles: strings.Split(roles, ","), Namespaces: []string{"*"}}
		w.tokens[roles] = must(admin.CreateToken(t.Context(), token)).Secret
	}
	poller.Eventually(t, func() error { // the bucket cannot be used, and the problem quotes its URL
		if problems := fmt.Sprint(must(admin.Status(t.Context())).Troubles); !strings.Contains(problems, inBucket) {
			return fmt.Errorf("the admin sees the problems %s", problems)
		}
		return nil
	})
	return w
}

func (w *secretWalk) admin(namespace string) *client.Client {
	config := client.Config{Addrs: []string{w.node.Addrs().Client}, Token: inAdminToken, Namespace: namespace, Logger: quiet}
	return must(client.Dial(w.t.Context(), config))
}

// planted is a namespace that has timers with secrets in every state. A token and a calendar have its name.
type planted struct {
	namespace string
	// ids are those of its timers and of their notices.
	ids []string
	job string
	// deliveryToken is that of a delivery in flight.
	deliveryToken []byte
}

// plantedTimers lead to three notices: one that is retried, one that is dead, and one that was delivered.
func (w *secretWalk) plantedTimers() []client.Timer {
	webhook := func(id, path, notifyPath string, after time.Duration) client.Timer {
		return client.Timer{
			ID:       id,
			After:    after,
			Webhook:  w.receiver + path + "?order=7&token=" + inQuery,
			Headers:  map[string]string{"Authorization": "Bearer " + inHeader, "Cookie": "a=b; sid=" + inCookie},
			Notify:   w.receiver + notifyPath + "/" + inNotify,
			KeepRuns: 5,
			Retry:    client.RetryPolicy{InitialBackoff: time.Hour},
		}
	}
	recurring := webhook("recurring", "/fail", "/ok", time.Millisecond)
	recurring.Repeat = client.Repeat{Every: 24 * time.Hour}
	return []client.Timer{
		webhook("pending", "/ok", "/ok", time.Hour),
		webhook("failing", "/fail", "/fail", time.Millisecond),
		webhook("dead", "/gone", "/gone", time.Millisecond),
		recurring,
		{ID: "queued", After: time.Hour, Queue: "q", Headers: map[string]string{"Authorization": inQueueHeader}},
		{ID: "ready-1", After: time.Millisecond, Queue: "q"},
		{ID: "ready-2", After: time.Millisecond, Queue: "q"},
	}
}

// plant fills a new namespace, and waits until its timers have failed and died.
func (w *secretWalk) plant() *planted {
	w.namespaces++
	p := &planted{namespace: fmt.Sprint("shop-", w.namespaces)}
	ctx := metadata.AppendToOutgoingContext(w.t.Context(), "authorization", inAdminToken)
	must(carillonv1.NewAdminClient(w.conn).CreateNamespace(ctx, &carillonv1.NamespaceRequest{
		Name:     p.namespace,
		Settings: w.namespaceSettings(),
	}))
	admin := w.admin(p.namespace)
	defer admin.Close()
	for _, result := range must(admin.ScheduleBatch(w.t.Context(), w.plantedTimers())) {
		must(0, result.Err)
	}
	must(admin.Pause(w.t.Context(), "queued", client.Pause{}))
	must(admin.CreateToken(w.t.Context(), client.Token{Name: p.namespace, Roles: []string{"read"}, Namespaces: []string{"*"}}))
	must(carillonv1.NewCalendarsClient(w.conn).Put(ctx, &carillonv1.PutCalendarRequest{
		Namespace: p.namespace,
		Name:      p.namespace,
		Days:      []string{"2100-01-01"},
	}))
	p.job = must(carillonv1.NewJobsClient(w.conn).Start(ctx, &carillonv1.JobRequest{
		Namespace: p.namespace,
		Action:    "pause",
		Filter:    &carillonv1.Filter{Queue: w.pastedURL()},
	})).Name

	timers := carillonv1.NewTimersClient(w.conn)
	poller.Eventually(w.t, func() error {
		pending := must(timers.List(ctx, &carillonv1.ListRequest{Namespace: p.namespace})).Timers
		finished := must(timers.ListFinished(ctx, &carillonv1.ListFinishedRequest{Namespace: p.namespace})).Timers
		p.ids = nil
		failed := 0
		for _, timer := range append(pending, finished...) {
			p.ids = append(p.ids, timer.Timer.Id)
			if strings.Contains(timer.LastError, "cannot serve") {
				failed++
			}
		}
		if failed != 5 || len(finished) != 3 { // three timers and two notices; two deaths and a delivered notice
			return fmt.Errorf("of %q, %d have failed and %d have finished", p.ids, failed, len(finished))
		}
		return nil
	})
	receive := &carillonv1.ReceiveRequest{Namespace: p.namespace, Queue: "q", Wait: in(testWait).Delay}
	p.deliveryToken = must(carillonv1.NewDeliveriesClient(w.conn).Receive(ctx, receive)).Deliveries[0].Token
	return p
}

func (w *secretWalk) namespaceSettings() *carillonv1.NamespaceSettings {
	return &carillonv1.NamespaceSettings{Retention: in(time.Hour).Delay, Notify: new(w.receiver + "/ok/" + inDefaultNotify)}
}

func (w *secretWalk) pastedURL() string { return w.receiver + "/" + inRequest + "?token=" + inRequest }
