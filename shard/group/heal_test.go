package group

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/jepsen-lite/memnet"
	"github.com/carillon-timers/carillon/shard/disk"
	"github.com/carillon-timers/carillon/shard/group/snapstore"
	"github.com/carillon-timers/carillon/transport/peer"
)

// A snapshot that comes cut off is not taken for one, and the next is waited for; what Raft asks meanwhile is refused. The damaged ones
// do not count any more, however new they claim to be.
func TestReceiveSnapshot(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, snapshotsDir, "9-900-1"), 0o755); err != nil {
		t.Fatal(err)
	}
	to, receiver := raft.NewInmemTransport("to")
	from, sender := raft.NewInmemTransport("from")
	sender.Connect(to, receiver)
	received := make(chan error, 1)
	go func() {
		received <- ReceiveSnapshot(t.Context(), disk.OS, dir, receiver, slog.New(slog.DiscardHandler))
	}()

	if err := sender.AppendEntries("to", to, &raft.AppendEntriesRequest{}, &raft.AppendEntriesResponse{}); !errors.Is(err, errReceiving) {
		t.Errorf("an append: %v", err)
	}
	const content = "what a snapshot holds"
	send := func(sent string) error {
		return sender.InstallSnapshot("to", to, &raft.InstallSnapshotRequest{
			SnapshotVersion: 1, LastLogIndex: 70, LastLogTerm: 2, Size: int64(len(content)), ConfigurationIndex: 1,
			Configuration: raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "from", Address: from}}}),
		}, &raft.InstallSnapshotResponse{}, strings.NewReader(sent))
	}
	if err := send(content[:5]); err == nil || !strings.Contains(err.Error(), "5 of 21 bytes") {
		t.Errorf("one that is cut off: %v", err)
	}
	if err := send(content); err != nil {
		t.Fatal(err)
	}
	if err := <-received; err != nil {
		t.Fatal(err)
	}
	store, err := snapstore.Open(disk.OS, dir, 2, nil)
	if err != nil {
		t.Fatal(err)
	}
	list, err := store.List()
	if err != nil || len(list) != 1 || list[0].Index != 70 {
		t.Fatal(list, err)
	}
	_, body, err := store.Open(list[0].ID)
	if err != nil {
		t.Fatal(err)
	}
	defer body.Close()
	if _, err := os.Stat(filepath.Join(dir, snapshotsDir+damagedSuffix, "9-900-1")); err != nil {
		t.Error("the damaged one is not kept:", err)
	}
	if got, err := io.ReadAll(body); string(got) != content || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}

// A node that stops does not wait for the rest of a snapshot that is coming, which may take minutes.
func TestReceiveSnapshotEndsWithItsContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		running, stop := context.WithCancel(t.Context())
		defer synctest.Wait()
		defer stop()
		open := func(id string) raft.Transport {
			mux := peer.New(peer.Config{
				NodeID: id, BootID: "boot", ClusterID: func() string { return "cluster" },
				Resolve: func(node string) (string, bool) { return node, true }, Dial: network.Dialer(id), Logger: slog.New(slog.DiscardHandler),
			})
			listener, err := network.Listen(id)
			if err != nil {
				t.Fatal(err)
			}
			go func() { _ = mux.Run(running, listener) }()
			synctest.Wait()
			return mux.Group(7)
		}
		from, to := open("from"), open("to")
		dir := t.TempDir()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		content, writer := io.Pipe()
		defer writer.Close()
		go func() {
			_ = from.InstallSnapshot("to", "to", &raft.InstallSnapshotRequest{SnapshotVersion: 1, LastLogIndex: 70, Size: 1 << 40,
				Configuration: raft.EncodeConfiguration(raft.Configuration{})}, &raft.InstallSnapshotResponse{}, content)
		}()
		start := time.Now()
		err := ReceiveSnapshot(ctx, disk.OS, dir, to, slog.New(slog.DiscardHandler))
		if took := time.Since(start); took != time.Second || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%v after %v", err, took)
		}
	})
}

// A replica that finds damage in an attached file while it runs gets another's files, keeps its log, and does not keep
// the damaged files.
func TestAttachedFilesHeal(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader := c.attachEverywhere(10)
		leader.shelve("sound", "far")
		n := c.followerOf(leader)
		n.group.Fail(&DamagedError{Path: "far", Cause: errors.New("bad bit"), Snapshots: true})
		n.wg.Wait()
		entries, dir := n.logEntries(), n.group.c.Dir
		_, n.transport = raft.NewInmemTransport(raft.ServerAddress(n.id))
		c.heal()
		received := make(chan error, 1)
		go func() {
			received <- ReceiveSnapshot(t.Context(), disk.OS, dir, n.transport, slog.New(slog.DiscardHandler))
		}()
		if err := leader.group.SendSnapshot(t.Context(), n.id); err != nil {
			t.Fatal(err)
		}
		if err := <-received; err != nil {
			t.Fatal(err)
		}
		for pattern, want := range map[string]int{stateFile: 1, attachedDir: 0} {
			if got, _ := filepath.Glob(filepath.Join(dir, snapshotsDir+damagedSuffix, "*", pattern)); len(got) != want {
				t.Errorf("%v are put aside, want %d", got, want)
			}
		}
		n.restart()
		leader.write(1)
		c.inStep()
		n.wantShelved("sound", "far")
		if got := n.logEntries(); got != entries+1 {
			t.Errorf("its log had %d entries, and has %d", entries, got)
		}
	}, withLibraries)
}
