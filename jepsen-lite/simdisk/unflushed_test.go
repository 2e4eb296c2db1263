package simdisk

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestUnflushedListsWhatAPowerCutMayTake(t *testing.T) {
	t.Parallel()
	d := New(1)
	m := d.Mount()
	expect := func(want ...string) {
		t.Helper()
		var got []string
		for _, u := range d.Unflushed() {
			got = append(got, fmt.Sprint(u))
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
	must(t, m.Mkdir("/d", 0o755), m.SyncDir("/"))
	f := create(t, m, "/d/a", strings.Repeat("x", sectorSize+1))
	expect("2 sectors of /d/a", "the name /d/a")
	must(t, f.Sync())
	expect("the name /d/a")
	must(t, m.SyncDir("/d"))
	expect()
	must(t, m.Rename("/d/a", "/d/b"))
	expect("the name /d/b")
	must(t, m.Remove("/d/b"))
	expect()
}
