package main

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/json"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/jepsen-lite/poll"
	"github.com/carillon-timers/carillon/node"
)

// planted is a part of every secret and of all private data in this test.
const planted = "PLANTED0PLANTED0PLANTED0PLANTED0"

func mustRun(t *testing.T, args ...string) string {
	t.Helper()
	r := carillon(t, "", args...)
	if r.code != exit.OK {
		t.Fatalf("%s: %s", args, r)
	}
	return r.out
}

// startNodeWithSecrets starts a secured node, and returns the secrets that could not be chosen.
func startNodeWithSecrets(t *testing.T) (secrets []string) {
	dir := filepath.Join(t.TempDir(), "etc")
	mustRun(t, "cert", dir, "--nodes", "n1")
	write := func(name, text string) string {
		name = filepath.Join(dir, name+planted)
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	t.Setenv("CARILLON_TLS", dir)
	t.Setenv("CARILLON_TOKEN", planted)
	t.Setenv("AWS_ACCESS_KEY_ID", planted)
	t.Setenv("AWS_SECRET_ACCESS_KEY", planted)
	server := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(server.Close)
	secretURL := "http://user:" + planted + "@" + server.Listener.Addr().String() + "/" + planted + "?key=" + planted
	startNode(t, func(c *node.Config, _ *node.Deps) {
		c.ID = "n1"
		c.TLS.Dir = filepath.Join(dir, "n1")
		c.Auth = node.AuthConfig{
			Required:       true,
			AdminTokenFile: write("token", planted),
			JWTKeys:        secretURL,
			JWTIssuer:      secretURL,
			JWTAudience:    planted,
		}
		c.Webhooks.SecretsFile = write("webhooks", "default whsec_"+planted)
		c.Backups.To = "s3://bucket/" + planted + "?region=eu&endpoint=" + server.URL
		c.Traces = server.URL + "/" + planted
	})
	mustRun(t, "schedule", "id-"+planted, "--in", "1ms", "--queue", "mail", "--data", planted,
		"--header", "Authorization="+planted, "--label", "user="+planted)
	mustRun(t, "schedule", "hook", "--in", "1ms", "--webhook", server.URL+"/"+planted+"?key="+planted, "--data", planted)
	for _, name := range []string{"tls.key", "gossip.keys"} {
		key, err := os.ReadFile(filepath.Join(dir, "n1", name))
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.FieldsSeq(string(key)) {
			if len(line) > 30 {
				secrets = append(secrets, line)
			}
		}
	}
	return secrets
}

// readBundle returns the files of a bundle, with the profiles uncompressed.
func readBundle(t *testing.T, name string) map[string][]byte {
	archive, err := zip.OpenReader(name)
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	files := map[string][]byte{}
	for _, entry := range archive.File {
		data, err := fs.ReadFile(archive, entry.Name)
		if err == nil && path.Ext(entry.Name) == ".pprof" {
			var profile io.Reader
			if profile, err = gzip.NewReader(bytes.NewReader(data)); err == nil {
				data, err = io.ReadAll(profile)
			}
		}
		if err != nil {
			t.Fatalf("%s: %v", entry.Name, err)
		}
		files[strings.TrimPrefix(entry.Name, "carillon-bundle/")] = data
	}
	return files
}

func TestABundleHasNoSecretsAndNoPayloads(t *testing.T) {
	if ranInChild(t) {
		return
	}
	secrets := append(startNodeWithSecrets(t), planted, base64.StdEncoding.EncodeToString([]byte(planted))[:16])
	var reader struct{ Secret string }
	created := mustRun(t, "token", "create", "reader", "--role", "read", "--namespace", "*", "-o", "json")
	if err := json.Unmarshal([]byte(created), &reader); err != nil || reader.Secret == "" {
		t.Fatal(created, err)
	}
	// The backups fail, and their error may quote the URL.
	poll.Every(100*time.Millisecond).For(time.Minute).Until(t, "the status shows a problem", func() bool {
		return strings.Contains(mustRun(t, "cluster", "status"), "Problems:")
	})
	name := filepath.Join(t.TempDir(), "bundle.zip")
	mustRun(t, "doctor", "--fail-on", "never", "--bundle", name, "--cpu-profile", "50ms")
	files := readBundle(t, name)
	for name, want := range map[string]string{
		"doctor.txt":              "only 1 replica",
		"doctor.json":             `"result": "critical"`,
		"status.json":             `"ready": true`,
		"members.json":            `"id": "n1"`,
		"shards.json":             `"leader": "n1"`,
		"nodes/n1/checkup.json":   `"tls_mode": "require"`,
		"nodes/n1/settings.json":  `"Traces": "http://127.0.0.1:`,
		"nodes/n1/metrics.txt":    "carillon_ready 1",
		"nodes/n1/goroutines.txt": "overview.(*Watcher).Run",
		"nodes/n1/heap.pprof":     "inuse_space",
		"nodes/n1/cpu.pprof":      "nanoseconds",
	} {
		if !bytes.Contains(files[name], []byte(want)) {
			t.Errorf("%s lacks %q:\n%.1000s", name, want, files[name])
		}
	}
	for name, data := range files {
		for _, secret := range append(secrets, reader.Secret) {
			if at := bytes.Index(data, []byte(secret)); at >= 0 {
				t.Errorf("%s has a secret: %.200q", name, data[max(0, at-60):])
			}
		}
	}

	t.Setenv("CARILLON_TOKEN", reader.Secret)
	mustRun(t, "doctor", "--fail-on", "never")
	refused := carillon(t, "", "doctor", "--bundle", name)
	if refused.code == exit.OK || !strings.Contains(refused.errs, "--bundle needs the role admin") {
		t.Errorf("a bundle with the role read: %s", refused)
	}
	if !reflect.DeepEqual(readBundle(t, name), files) {
		t.Error("the refused bundle has changed the file")
	}
}

func TestTheDoctorReportsThatNoNodeAnswers(t *testing.T) {
	t.Parallel()
	mute := httptest.NewUnstartedServer(nil)
	defer mute.Close()
	r := carillon(t, "", "doctor", "--addr", mute.Listener.Addr().String(), "--timeout", "50ms", "-o", "json")
	if r.code != exit.Unavailable || !strings.Contains(r.out, `"problem":"no node answers"`) {
		t.Error(r)
	}
}
