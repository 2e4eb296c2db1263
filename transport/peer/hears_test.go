package peer

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/memnet"
)

// An idle peer is heard all the time, a silent one is missed well before its connection counts as broken.
func TestHears(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := two(t, n, nil)
		defer b.stop()
		defer a.stop()
		if a.m.Hears("b") {
			t.Error("heard without a connection")
		}
		echo(t, a, "b")
		for range 100 {
			if time.Sleep(110 * time.Millisecond); !a.m.Hears("b") || !b.m.Hears("a") {
				t.Fatal("an idle peer is not heard")
			}
		}
		n.Cut("a", "b")
		if time.Sleep(1500 * time.Millisecond); a.m.Hears("b") {
			t.Error("heard behind a cut")
		}
	})
}
