package admission

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// check compares the sums with what should be inside and in line.
func (a *Queue) check(t *testing.T, items, bytes, waiting int) {
	t.Helper()
	a.mu.Lock()
	defer a.mu.Unlock()
	if items != a.stats.Items || bytes != a.stats.Bytes || waiting != a.stats.WaitingBytes {
		t.Fatalf("%d items, %d and %d bytes; want %d, %d and %d", a.stats.Items, a.stats.Bytes, a.stats.WaitingBytes, items, bytes, waiting)
	}
}

// Batches are let in in the order in which they came, no more of them at a time than the limits allow, and one that is
// larger than the limit alone.
func TestAdmissionOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := NewQueue(time.Now, BudgetFor(0))
		a.stats.FreeDecodeSlots = 1
		var mu sync.Mutex
		var order []int
		var all sync.WaitGroup
		permits := make([]*Permit, 6)
		sizes := []int{MaxItems / 2, MaxItems / 2, 1, MaxItems * 2, 1, 1}
		for i, items := range sizes {
			all.Go(func() {
				p, err := a.Enter(t.Context(), context.Background(), items, 100)
				if err != nil {
					t.Error(i, err)
				}
				mu.Lock()
				defer mu.Unlock()
				permits[i], order = p, append(order, i)
			})
			synctest.Wait()
		}
		left := map[int]bool{}
		leave := func(i int) { permits[i].Release(); left[i] = true }
		here := func(want ...int) {
			t.Helper()
			synctest.Wait()
			mu.Lock()
			defer mu.Unlock()
			if !slices.Equal(order, want) {
				t.Fatalf("let in: %v, want %v", order, want)
			}
			items, bytes := 0, 0
			for _, i := range want {
				if !left[i] {
					items, bytes = items+sizes[i], bytes+100
				}
			}
			a.check(t, items, bytes, 100*(len(sizes)-len(want)))
		}
		here(0) // the second has no turn
		permits[0].Decoded()
		permits[0].Decoded()
		here(0, 1)
		permits[1].Decoded()
		here(0, 1) // the third does not fit
		leave(0)
		leave(0)
		here(0, 1, 2)
		leave(2)
		here(0, 1, 2) // the fourth waits for all to leave, and nobody passes it
		leave(1)
		here(0, 1, 2, 3)
		permits[3].Decoded()
		here(0, 1, 2, 3)
		leave(3) // with a turn that has ended
		here(0, 1, 2, 3, 4)
		leave(4) // with its turn
		here(0, 1, 2, 3, 4, 5)
		leave(5)
		all.Wait()
		if a.stats.Items != 0 || a.stats.Bytes != 0 || a.stats.FreeDecodeSlots != 1 {
			t.Errorf("left behind: %d items, %d bytes, %d turns", a.stats.Items, a.stats.Bytes, a.stats.FreeDecodeSlots)
		}
	})
}

// A batch waits for a second at most, and for half of its caller's time; then it is refused, and who stood behind it
// goes on.
func TestAdmissionRefuses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := NewQueue(time.Now, BudgetFor(0))
		a.stats.FreeDecodeSlots = 3
		first, err := a.Enter(t.Context(), context.Background(), MaxItems, 1)
		if err != nil {
			t.Fatal(err)
		}
		var all sync.WaitGroup
		began := time.Now()
		refused := func(ctx context.Context, what string, after, retry time.Duration) {
			all.Go(func() {
				_, err := a.Enter(ctx, context.Background(), MaxItems, 1)
				var overload *shard.OverloadedError
				if !errors.As(err, &overload) || overload.RetryAfter != retry || time.Since(began) != after {
					t.Errorf("%s: %v after %v", what, err, time.Since(began))
				}
			})
			synctest.Wait()
		}
		hurried, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		refused(hurried, "half of the caller's time", time.Second/2, MinRetryAfter)
		gone, leave := context.WithCancel(t.Context())
		all.Go(func() {
			if _, err := a.Enter(gone, context.Background(), MaxItems, 1); !errors.Is(err, context.Canceled) {
				t.Errorf("who has gone: %v", err)
			}
		})
		stopping, stop := context.WithCancel(t.Context())
		all.Go(func() {
			if _, err := a.Enter(t.Context(), stopping, MaxItems, 1); !errors.Is(err, apierr.ErrStopping) {
				t.Errorf("at the stop: %v", err)
			}
		})
		synctest.Wait()
		leave()
		stop()
		refused(t.Context(), "a second", MaxWait, time.Second/2)
		all.Wait()
		a.check(t, MaxItems, 1, 0)
		// One that is too large in front of a small one: when it gives up, the small one is let in.
		first.Release()
		_, err = a.Enter(t.Context(), context.Background(), MaxItems/2, 1)
		if err != nil {
			t.Fatal(err)
		}
		began = time.Now()
		all.Go(func() { _, _ = a.Enter(t.Context(), context.Background(), MaxItems, 1) })
		time.Sleep(MaxWait / 2)
		all.Go(func() {
			_, err := a.Enter(t.Context(), context.Background(), 1, 1)
			if err != nil || time.Since(began) != MaxWait {
				t.Errorf("the small one: %v after %v", err, time.Since(began))
			}
		})
		all.Wait() // also for the large one, which counts as waiting until it has returned
		a.check(t, MaxItems/2+1, 2, 0)
	})
}

// What waits as it came is bounded, too: beyond that a batch is refused at once.
func TestAdmissionBoundsWhatWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := NewQueue(time.Now, BudgetFor(0))
		first, err := a.Enter(t.Context(), context.Background(), MaxItems, 3*fullWaitingBytes)
		if err != nil {
			t.Fatal(err)
		}
		var all sync.WaitGroup
		for range 2 {
			all.Go(func() {
				if p, err := a.Enter(t.Context(), context.Background(), 1, fullWaitingBytes/2); err == nil {
					p.Release()
				} else {
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		began := time.Now()
		if _, err := a.Enter(t.Context(), context.Background(), 1, 1); err == nil || time.Since(began) != 0 {
			t.Errorf("one more: %v after %v", err, time.Since(began))
		}
		first.Release()
		all.Wait()
		a.check(t, 0, 0, 0)
	})
}

// The longer an overload lasts, the longer is the time that callers are told to wait; when it is over it begins anew.
func TestRetryGrows(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := NewQueue(time.Now, BudgetFor(0))
		hint := func() time.Duration {
			a.mu.Lock()
			defer a.mu.Unlock()
			var overload *shard.OverloadedError
			if err := a.refuseLocked("x"); !errors.As(err, &overload) {
				t.Fatal(err)
			}
			return overload.RetryAfter
		}
		var got []string
		pauses := []time.Duration{
			0, 100 * time.Millisecond, 900 * time.Millisecond, time.Second, time.Second, overloadEndsAfter,
			overloadEndsAfter + 1,
		}
		for _, pause := range pauses {
			time.Sleep(pause)
			got = append(got, fmt.Sprint(hint()))
		}
		if want := []string{"250ms", "250ms", "1s", "2s", "2s", "2s", "250ms"}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

// A batch is let in only if its bytes fit beside those that are inside, too.
func TestAdmissionBoundsBytes(t *testing.T) {
	t.Parallel()
	d := NewQueue(time.Now, BudgetFor(0))
	v, err := d.Enter(t.Context(), context.Background(), 1, fullAdmittedBytes-10)
	if err != nil {
		t.Fatal(err)
	}
	v.Decoded()
	d.stats.FreeDecodeSlots = 2
	if d.tryAdmit(1, 11) || !d.tryAdmit(1, 10) {
		t.Errorf("%d bytes are inside: either 10 more do not fit, or 11 do", d.stats.Bytes)
	}
}
