package erasure

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/shard/disk"
	"github.com/carillon-timers/carillon/shard/group"
)

// node has the shards 0 and 1, and notes what is erased.
type node struct {
	*Eraser
	t      *testing.T
	file   string
	now    time.Time
	errors map[int]error
	erased []string
}

func newNode(t *testing.T) *node {
	t.Parallel()
	n := &node{t: t, file: filepath.Join(t.TempDir(), "erased"), now: time.Unix(1e9, 0), errors: map[int]error{}}
	n.restart()
	n.expectAfter(0, "")
	return n
}

func (n *node) restart() {
	n.Eraser = New(DefaultWithin, Deps{
		Shards: func() []int { return []int{0, 1} },
		EraseShard: func(_ context.Context, id int) error {
			if n.errors[id] == nil {
				n.erased = append(n.erased, fmt.Sprint(id))
			}
			return n.errors[id]
		},
		EraseLog: func(context.Context) error {
			n.erased = append(n.erased, "log")
			return nil
		},
		File:   n.file,
		Disk:   disk.OS,
		Now:    func() time.Time { return n.now },
		Logger: slog.New(slog.DiscardHandler),
	})
}

func (n *node) expectAfter(duration time.Duration, want string) {
	n.t.Helper()
	n.now, n.erased = n.now.Add(duration), nil
	n.step(n.t.Context())
	if got := strings.Join(n.erased, " "); got != want {
		n.t.Errorf("erased %q, want %q", got, want)
	}
}

func TestRestartsNeitherDelayNorRepeatARound(t *testing.T) {
	n := newNode(t)
	for _, want := range []string{"", "", "0 1 log", "", "", "0 1 log"} {
		n.restart()
		n.expectAfter(4*time.Hour, want)
	}
}

func TestStuckReplicaHoldsUpNoOther(t *testing.T) {
	n := newNode(t)
	n.errors[0] = group.ErrNotCaughtUp
	n.expectAfter(12*time.Hour, "1 log")
	n.expectAfter(time.Hour, "")
	n.errors[0] = errors.New("the disk is full")
	n.expectAfter(11*time.Hour, "1 log")
	if got := n.Overdue(); got != 3*time.Hour {
		t.Errorf("overdue by %v, want 3h", got)
	}
	n.errors[0] = nil
	n.expectAfter(time.Minute, "")
	n.expectAfter(time.Hour, "0 log")
	if got := n.Overdue(); got != 0 {
		t.Errorf("overdue by %v after a complete round", got)
	}
}

func TestUnusableTimeBeginsARound(t *testing.T) {
	n := newNode(t)
	for _, content := range []string{"", "2100-01-01T00:00:00Z\n"} {
		if err := os.WriteFile(n.file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		n.restart()
		n.expectAfter(time.Minute, "0 1 log")
	}
}
