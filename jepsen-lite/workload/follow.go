package workload

import (
	"context"
	"fmt"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/judge"
)

// followPatience is how long a call of Follow may take.
const followPatience = 30 * time.Second

// Follow schedules a timer that is due at once, reads it until it is shown as fired, calls fired, and begins again, until
// ctx ends. So at any fault, the history has acks that were shown a moment ago, and which must therefore last. Each
// caller needs a name of its own. It rests before each get.
func (w *Workload) Follow(ctx context.Context, name string, rest time.Duration, fired func()) {
	for i := 0; ctx.Err() == nil; i++ {
		p := plan{
			id:     fmt.Sprintf("%s-%04d", name, i),
			client: w.Clients[i%len(w.Clients)],
			due:    time.Now().Add(rest / 2).Truncate(time.Millisecond),
		}
		if w.follow(ctx, p, rest) {
			fired()
		}
	}
}

func (w *Workload) follow(ctx context.Context, p plan, rest time.Duration) (fired bool) {
	calls, cancel := context.WithTimeout(context.WithoutCancel(ctx), followPatience)
	defer cancel()
	accepted := w.schedule(calls, p) == judge.OK
	for pause(ctx, rest) == nil && accepted && calls.Err() == nil {
		if w.get(calls, p) == client.Fired.String() {
			return true
		}
	}
	return false
}
