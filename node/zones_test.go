package node

import (
	"archive/zip"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
)

func TestOpenZones(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	archive := "../shard/recur/zoneinfo.zip"
	unpacked, err := zip.OpenReader(archive)
	if err != nil {
		t.Fatal(err)
	}
	defer unpacked.Close()
	if err := os.CopyFS(dir, unpacked); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "+VERSION"), []byte("2099a\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{archive: ZoneRelease(), dir: "2099a"} {
		if z, err := openZones(path); err != nil || z.Release() != want || len(z.Names()) < 590 {
			t.Errorf("%s: %v, want %s", path, err, want)
		}
	}
	for path, want := range map[string]string{
		"zones.go":                 "zip archive",
		filepath.Join(dir, "none"): "no such file",
		t.TempDir():                "which release",
	} {
		if _, err := openZones(path); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", path, err, want)
		}
	}
}

// A timer at a local time follows a change of the law, forward or back; one at an instant stays.
func TestLocalTimeFollowsTheLaw(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, ctx := newTestCluster(t, 1), t.Context()
		config := c.config("n1", 1)
		config.TestClock = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
		c.start(config)
		c.waitReady()
		must(c.client().ScheduleBatch(ctx, []client.Timer{
			{ID: "berlin", Local: "2030-01-05 09:00 Europe/Berlin", Queue: "q"},
			{ID: "tokyo", Local: "2030-01-05 09:00 Asia/Tokyo", Queue: "q"},
			{ID: "instant", Due: time.Date(2030, 1, 5, 4, 0, 0, 0, time.UTC), Queue: "q"},
		}))
		c.stop("n1")
		config.ZoneInfo = t.TempDir()
		zones := must(zip.OpenReader("../shard/recur/zoneinfo.zip"))
		in := func(name string) string { return filepath.Join(config.ZoneInfo, name) }
		must(0, errors.Join(os.CopyFS(in(""), zones), os.WriteFile(in("+VERSION"), []byte("2099a"), 0o600), zones.Close(),
			os.Rename(in("Asia/Seoul"), in("Europe/Berlin")), os.Rename(in("Europe/Paris"), in("Asia/Tokyo"))))
		c.start(config)
		c.waitReady()
		cl, fired := c.client(), make(chan string, 3)
		go cl.Work(ctx, "q", func(_ context.Context, d client.Delivery) error {
			fired <- d.ID + d.Due.Format(" 15") + must(cl.Clock(ctx)).Now.Format(" 15")
			return nil
		}, client.WorkOptions{})
		must(cl.AdvanceClock(ctx, 7*24*time.Hour))
		if got := fmt.Sprint([]string{<-fired, <-fired, <-fired}); got != "[berlin 00 00 instant 04 04 tokyo 08 08]" {
			t.Error(got)
		}
		c.stop("n1")
		config.TestClock = time.Time{}
		if err := c.start(config).mustEnd(t); !strings.Contains(err.Error(), "test clock") {
			t.Errorf("its directory in real time: %v", err)
		}
	})
}
