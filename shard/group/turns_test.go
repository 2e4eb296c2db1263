package group

import (
	"slices"
	"testing"
	"testing/synctest"
)

// Who has the lowest ID is next, whoever came first; one that stops waiting takes no turn along, and without Turns nobody waits.
func TestTurns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		turns, never := NewTurns(1), make(chan struct{})
		if !turns.acquire(9, never) {
			t.Fatal("the first waits")
		}
		stop := make(chan struct{})
		left := make(chan bool)
		go func() { left <- turns.acquire(0, stop) }()
		var order []uint32
		for _, id := range []uint32{5, 7, 3, 8, 1} {
			go func() {
				turns.acquire(id, never)
				order = append(order, id) // one at a time
				turns.release()
			}()
			synctest.Wait()
		}
		close(stop)
		if <-left {
			t.Error("who has stopped has a turn")
		}
		turns.release()
		synctest.Wait()
		if !slices.Equal(order, []uint32{1, 3, 5, 7, 8}) || turns.free != 1 {
			t.Errorf("the order is %d, %d are free", order, turns.free)
		}
	})
	if !(*Turns)(nil).acquire(1, nil) {
		t.Error("a turn without Turns")
	}
}
