package measure

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

const (
	// slowAnswer is how long a slow receiver takes, and postsOpen how many timers wait for it at most.
	slowAnswer = 200 * time.Millisecond
	postsOpen  = 6000
	// A path that takes slowPathAnswer has a backlog of slowPathTimers. Beside it, a path that answers at once gets
	// fastPathRate timers a second, from fastPathAfter on: the backlog has taken what it can by then.
	slowPathAnswer = time.Second
	slowPathTimers = 15_000
	fastPathRate   = 100
	fastPathAfter  = time.Second
	// fastPathWait is how long after their last due time the timers of the fast path are waited for.
	fastPathWait = 10 * time.Second
)

// The flags of the servers for T20. The receiver is on loopback, which a server refuses by default.
var (
	defaultCap = []string{"--webhook-allow", "127.0.0.1/32"}
	autoCap    = slices.Concat(defaultCap, []string{"--webhook-concurrency", "auto"})
)

// webhookStage gives a step servers of its own, which have learned nothing about the receiver yet.
func webhookStage(id string, flags []string, run stepFunc) stage {
	return stage{setup: plain, carillonOnly: true, flags: flags, steps: []step{{id: id, run: run}}}
}

// concurrency begins the name of a row of T20.
func (d *driver) concurrency() string {
	if slices.Equal(d.stage.flags, autoCap) {
		return "Concurrency `auto`: "
	}
	return "Default concurrency: "
}

// receiver is one host that gets webhooks.
type receiver struct {
	carillon *carillon
	paths    *http.ServeMux
	server   *http.Server
	serving  sync.WaitGroup
	// hurry makes all paths answer at once from then on, so that a backlog ends soon after the measurement.
	hurry   context.CancelFunc
	hurried context.Context
}

func (d *driver) newReceiver(ctx context.Context) (*receiver, error) {
	r := &receiver{carillon: d.System.(*carillon), paths: http.NewServeMux()}
	listener, err := net.Listen("tcp", r.addr())
	if err != nil {
		return nil, err
	}
	r.hurried, r.hurry = context.WithCancel(ctx)
	r.server = &http.Server{Handler: r.paths}
	r.serving.Go(func() { _ = r.server.Serve(listener) }) // if it ends early, timers never come, which is found
	return r, nil
}

func (r *receiver) addr() string { return fmt.Sprintf("127.0.0.1:%d", r.carillon.receiverPort) }

func (r *receiver) close() {
	r.hurry()
	_ = r.server.Close() // the measurement is over
	r.serving.Wait()
}

// path adds a path that takes so long, and then tells handle the ID. It returns how timers are scheduled for the path.
func (r *receiver) path(name string, takes time.Duration, handle func(id string)) scheduler {
	r.paths.HandleFunc("POST /"+name, func(_ http.ResponseWriter, request *http.Request) {
		if _, err := io.Copy(io.Discard, request.Body); err != nil {
			return // the sender has gone
		}
		if takes > 0 {
			_ = local.Pause(r.hurried, takes) // an early end is what hurry is for
		}
		handle(request.Header.Get("ce-subject"))
	})
	url := "http://" + r.addr() + "/" + name
	return func(ctx context.Context, timers []Timer) error {
		list := make([]client.Timer, len(timers))
		for i, t := range timers {
			list[i] = client.Timer{ID: t.ID, Due: t.Due, Webhook: url, Payload: t.Payload}
		}
		_, err := r.carillon.client.ScheduleBatch(ctx, list)
		return err
	}
}

// posts is T20: how many webhooks a second one host gets that takes so long for each.
func posts(takes time.Duration, aim string) stepFunc {
	return func(d *driver, ctx context.Context) ([]Row, error) {
		r, err := d.newReceiver(ctx)
		if err != nil {
			return nil, err
		}
		defer r.close()
		l := &lives{ids: newIDs(), open: postsOpen}
		rate, c, err := d.keepBusy(ctx, l, r.path("hook", takes, l.handle))
		if err != nil {
			return nil, err
		}
		r.hurry()
		what := "webhooks per second to a host that answers at once"
		if takes > 0 {
			what = fmt.Sprintf("webhooks per second to a host that answers in %d ms", takes.Milliseconds())
		}
		return withCost(Row{"T20", d.concurrency() + what, aim, []float64{rate}}, c), l.awaitRest(ctx)
	}
}

// fastPath is T20, too: how late the webhooks of a fast path are while a slow path of the same host has a backlog.
func (d *driver) fastPath(ctx context.Context) ([]Row, error) {
	r, err := d.newReceiver(ctx)
	if err != nil {
		return nil, err
	}
	defer r.close()
	count := int64(fastPathRate * d.duration.Seconds())
	slow, fast := &lives{ids: newIDs()}, newArrivals(count)
	slow.sent.Store(slowPathTimers)

	slowDue := time.Now().Add(soonAhead).Truncate(time.Millisecond)
	fastDue := func(i int64) time.Time { return slowDue.Add(fastPathAfter + time.Duration(i)*time.Second/fastPathRate) }
	allAtOnce := func(int64) time.Time { return slowDue }
	err = errors.Join(
		d.fillBy(ctx, r.path("fast", 0, fast.handle), count, fast.ids, slowDue, fastDue),
		d.fillBy(ctx, r.path("slow", slowPathAnswer, slow.handle), slowPathTimers, slow.ids, slowDue, allAtOnce),
	)
	if err == nil {
		err = fast.wait(ctx, time.Until(fastDue(count))+fastPathWait)
	}
	if err != nil {
		return nil, err
	}
	if slow.came.Load() == slowPathTimers {
		d.doubt("the backlog of the slow path ended before the measurement")
	}
	r.hurry()
	if err := errors.Join(slow.awaitRest(ctx), fast.wait(ctx, fastPathWait)); err != nil {
		return nil, err
	}
	f := fast.sum(fastDue)
	d.judge("T20", count, f, fastPathWait) // a later timer may have come only because of the hurry
	return []Row{{"T20", d.concurrency() + "lateness of a fast path beside a slow one, p50 / p99, ms", "", []float64{f.p50, f.p99}}}, nil
}
