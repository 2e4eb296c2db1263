package workload

import (
	"context"
	"fmt"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/judge"
)

// followEvery is how long Follow waits before each get, followPatience how long a call may take.
const followEvery, followPatience = 20 * time.Millisecond, 30 * time.Second

// Follow schedules a timer that is due at once, reads it until it is shown as fired, calls fired, and begins again, until
// ctx ends. So at any fault, the history has acks that were shown a moment ago, and which must therefore last. Each
// caller needs a name of its own.
func (w *Workload) Follow(ctx context.Context, name string, fired func()) {
	for i := 0; ctx.Err() == nil; i++ {
		p := plan{
			id:     fmt.Sprintf("%s%s-%04d", w.Prefix, name, i),
			client: w.Clients[i%len(w.Clients)],
			due:    time.Now().Add(followEvery).Truncate(time.Millisecond),
		}
		if w.follow(ctx, p) {
			fired()
		}
	}
}

func (w *Workload) follow(ctx context.Context, p plan) (fired bool) {
	calls, cancel := context.WithTimeout(context.WithoutCancel(ctx), followPatience)
	defer cancel()
	accepted := w.schedule(calls, p) == judge.OK
	for pause(ctx, followEvery) == nil && accepted && calls.Err() == nil {
		if w.get(calls, p) == client.Fired.String() {
			return true
		}
	}
	return false
}
