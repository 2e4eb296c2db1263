package deploy

import (
	"context"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// buildImage builds an image of $CARILLON_BIN, which is removed when the test ends.
func buildImage(t *testing.T, tag string) string {
	t.Helper()
	binary := os.Getenv("CARILLON_BIN")
	if binary == "" || exec.Command("docker", "info").Run() != nil {
		t.Skip("make containers runs this test: it needs $CARILLON_BIN and a Docker engine")
	}
	image := fmt.Sprintf("carillon-test-%d:%s", os.Getpid(), tag)
	run(t, nil, "./build-image.sh", image, binary)
	t.Cleanup(func() { run(t, nil, "docker", "rmi", "--force", image) })
	return image
}

// TestImage runs the image's default command as a user does. Nobody could reach it, and every https webhook failed, as the image
// had no certificate roots.
func TestImage(t *testing.T) {
	image := buildImage(t, "image")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	port, err := new(local.Ports).ReserveDev(2) // a node for each container
	if err != nil {
		t.Fatal(err)
	}

	addr := fmt.Sprintf("127.0.0.1:%d", port+180)
	start(t, "", "--publish", addr+":7480", image)
	schedule(ctx, t, addr, `{"id": "tea", "delay": "180s", "queue": "kitchen"}`)

	posted := make(chan string, 1)
	hook := httptest.NewTLSServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		posted <- fmt.Sprint(string(body), err)
	}))
	defer hook.Close()
	own := filepath.Join(t.TempDir(), "own.pem")
	if err := os.WriteFile(own, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: hook.Certificate().Raw}), 0o644); err != nil {
		t.Fatal(err)
	}
	start(t, own, "--network", "host", "--env", "SSL_CERT_FILE=/own.pem", image,
		"dev", "--host", "127.0.0.1", "--nodes", "1", "--port", strconv.Itoa(port))
	schedule(ctx, t, fmt.Sprintf("127.0.0.1:%d", port+80), `{"id": "hook", "delay": "0s", "webhook": "`+hook.URL+`", "payload": "aGk="}`)
	select {
	case got := <-posted:
		if got != "hi<nil>" {
			t.Errorf("posted: %s", got)
		}
	case <-ctx.Done():
		t.Error("nothing was posted")
	}
}

// start runs a container until the test ends; a file that is given lies in it as /own.pem.
func start(t *testing.T, file string, args ...string) {
	t.Helper()
	id := run(t, nil, "docker", append([]string{"create"}, args...)...)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(run(t, nil, "docker", "logs", id))
		}
		run(t, nil, "docker", "rm", "--force", "--volumes", id)
	})
	if file != "" {
		run(t, nil, "docker", "cp", file, id+":/own.pem")
	}
	run(t, nil, "docker", "start", id)
}

// schedule schedules a timer over HTTP, as soon as that is answered.
func schedule(ctx context.Context, t *testing.T, addr, timer string) {
	t.Helper()
	for {
		body := strings.NewReader(`{"timer": ` + timer + `}`)
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+addr+"/v1/timers/schedule", body)
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Content-Type", "application/json")
		answer, err := http.DefaultClient.Do(request)
		if err == nil {
			answer.Body.Close()
			if answer.StatusCode == http.StatusOK {
				return
			}
			err = fmt.Errorf("HTTP %s", answer.Status)
		}
		if until(ctx, time.Now().Add(100*time.Millisecond)); ctx.Err() != nil {
			t.Fatalf("%s: schedule %s: %v", addr, timer, err)
		}
	}
}
