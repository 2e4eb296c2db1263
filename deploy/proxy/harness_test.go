package proxy

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/local"
	"github.com/carillon-timers/carillon/jepsen-lite/poll"
)

// patience bounds each wait for a process.
const patience = time.Minute

// nginxMain stands in for Debian's nginx.conf, which includes conf.d, and keeps all files in the test's directory.
const nginxMain = `daemon off; master_process off; pid nginx.pid; error_log stderr; events {}
http {
    access_log off;
    client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path other; uwsgi_temp_path other; scgi_temp_path other;
    include nginx.conf;
}
`

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// site is three secured nodes behind a proxy.
type site struct {
	*local.Cluster
	binary, dir string
	// url is the proxy's, whose certificate is not from the cluster's CA. The directory public has that certificate as ca.crt.
	url, public, token string
}

func startSite(t *testing.T, proxy string) *site {
	s := &site{binary: os.Getenv("CARILLON_BIN"), dir: t.TempDir()}
	if s.binary == "" {
		t.Skip("make proxies runs this test: it needs $CARILLON_BIN, nginx and HAProxy")
	}
	addr := fmt.Sprint("127.0.0.1:", must(local.FreePorts(1))[0])
	s.url, s.public = "https://"+addr, filepath.Join(s.dir, "public")
	s.writeCertificate()
	s.Cluster = must(local.NewCluster(s.binary, s.dir, 3, 4, "--http-hosts", "timers.example.com", "--timeouts", "2"))
	certs, token, err := s.Lock(s.dir)
	s.token = must(token, err)
	t.Cleanup(s.Kill)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	must(0, s.Start())
	must(0, s.WaitReady(ctx))

	changes := []string{
		"listen 443 ssl http2", "listen " + addr + " ssl http2",
		"bind :443", "bind " + addr,
		"/etc/ssl/timers.example.com", s.public,
		"/etc/carillon", certs,
	}
	for i, node := range s.Nodes {
		changes = append(changes, fmt.Sprintf("10.0.0.%d:7480", i+1), node.HTTP, fmt.Sprintf("10.0.0.%d:7400", i+1), node.Client)
	}
	s.startProxy(t, proxy, strings.NewReplacer(changes...))
	return s
}

func (s *site) startProxy(t *testing.T, name string, changes *strings.Replacer) {
	process := &local.Process{Name: name, Path: name, Log: filepath.Join(s.dir, name+".log")}
	file := "haproxy.cfg"
	process.Args = []string{"-db", "-f", file}
	if name == "nginx" {
		file = "nginx.conf"
		process.Args = []string{"-e", "stderr", "-p", s.dir, "-c", "main.conf"}
		must(0, os.WriteFile(filepath.Join(s.dir, "main.conf"), []byte(nginxMain), 0o600))
	}
	config := changes.Replace(string(must(os.ReadFile(file))))
	if strings.Contains(config, "10.0.0.") || strings.Contains(config, ":443") {
		t.Fatalf("%s has an address that the test does not replace", file)
	}
	must(0, os.WriteFile(filepath.Join(s.dir, file), []byte(config), 0o600))
	must(0, process.Start())
	t.Cleanup(func() {
		process.Kill()
		if t.Failed() {
			t.Logf("the log of %s:\n%s", name, must(os.ReadFile(process.Log)))
		}
	})
	poller.Until(t, name+" listens", func() bool {
		if !process.Up() {
			t.Fatalf("%s has ended", name)
		}
		status, _ := s.send(s.request(t.Context(), http.MethodGet, "/readyz", ""), false)
		return status == http.StatusOK
	})
}

func (s *site) writeCertificate() {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: "timers.example.com"},
		DNSNames:    []string{"timers.example.com"},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore:   time.Now().Add(-time.Hour),
		NotAfter:    time.Now().Add(time.Hour),
	}
	der := must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))
	certificate := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	private := string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))}))
	must(0, os.Mkdir(s.public, 0o700))
	for name, text := range map[string]string{
		"ca.crt":        certificate,
		"fullchain.pem": certificate,
		"privkey.pem":   private,
		"combined.pem":  certificate + private,
	} {
		must(0, os.WriteFile(filepath.Join(s.public, name), []byte(text), 0o600))
	}
}

// request is a call as the web UI makes it, when the browser has loaded it from the proxy.
func (s *site) request(ctx context.Context, method, path, body string) *http.Request {
	r := must(http.NewRequestWithContext(ctx, method, s.url+path, strings.NewReader(body)))
	r.Host = "timers.example.com:" + r.URL.Port()
	r.Header.Set("Origin", "https://"+r.Host)
	r.Header.Set("Accept", "*/*")
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Authorization", "Bearer "+s.token)
	return r
}

// send returns the status and the body of the response, or 0 and an error's text.
func (s *site) send(r *http.Request, http2 bool) (status int, body string) {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(filepath.Join(s.public, "ca.crt"))))
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: http2}
	defer transport.CloseIdleConnections()
	response, err := transport.RoundTrip(r)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	return response.StatusCode, string(must(io.ReadAll(response.Body)))
}

// expect makes a call that must succeed, with a text in its response.
func (s *site) expect(t *testing.T, method, path, body, want string) {
	t.Helper()
	status, got := s.send(s.request(t.Context(), method, path, body), false)
	if status != http.StatusOK || !strings.Contains(got, want) {
		t.Errorf("%s %s: got %d %.300s, want %s", method, path, status, got, want)
	}
}

// polling reports whether any node has a Receive in progress.
func (s *site) polling(ctx context.Context) bool {
	for _, node := range s.Nodes {
		r := must(http.NewRequestWithContext(ctx, http.MethodGet, "http://"+node.HTTP+"/metrics", nil))
		r.Header.Set("Authorization", "Bearer "+s.token)
		_, metrics := s.send(r, false)
		for line := range strings.Lines(metrics) {
			isReceive := strings.HasPrefix(line, "carillon_grpc_running{") && strings.Contains(line, "Receive")
			if isReceive && !strings.HasSuffix(line, " 0\n") {
				return true
			}
		}
	}
	return false
}

// cli runs a command through the proxy. The proxy's certificate stands among the system's roots, as a public one would.
func (s *site) cli(t *testing.T, args ...string) (output string, err error) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, s.binary, args...)
	cmd.Env = []string{"CARILLON_ADDR=" + s.url, "CARILLON_TOKEN=" + s.token, "SSL_CERT_FILE=" + s.public + "/ca.crt"}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

var poller = poll.Every(20 * time.Millisecond).For(patience)
