package simulate

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/bubble"
	"github.com/carillon-timers/carillon/jepsen-lite/workload"
)

// What may run beside the plain timers and the stock.
const (
	specialLoad = "special"
	webhookLoad = "webhooks"
	guardsLoad  = "guards"
	mixLoad     = "mix"
	heldLoad    = "held"
	noticesLoad = "notices"
)

const stockNamespace = "stock"

// load is the clients of a run.
type load struct {
	plain *workload.Workload
	stock *workload.Stock
	// callers end soon after the faults do, and workers when the cluster has nothing pending.
	callers, workers sync.WaitGroup
	stopWorkers      context.CancelFunc
}

// dial connects a client to a namespace. It is closed when the run ends.
func (r *run) dial(ctx context.Context, namespace string, addrs []string) *client.Client {
	config := client.Config{Addrs: addrs, Namespace: namespace, CallTimeout: workload.MixPatience, Lazy: true}
	c, err := r.world.Dial(ctx, config)
	if err != nil {
		panic(err) // a lazy client fails only for its config
	}
	context.AfterFunc(ctx, func() { _ = c.Close() }) // no call is under way then
	return c
}

// startLoad starts the callers, which begin nothing new once calling has ended, and the workers.
func (r *run) startLoad(ctx, calling context.Context) {
	addrs := r.cluster.Addrs()
	r.plain = &workload.Workload{
		// The second client has to find the other nodes.
		Clients: []*client.Client{r.admin, r.dial(ctx, "", addrs[:1])},
		History: r.history,
		Random:  newDice(r.seed, 1).Rand,
		Rate:    r.rate,
		Spread:  2 * time.Second,
		Cancels: 25, Moves: 10, Nacks: 5, Silent: 2,
		Far:         20,
		Horizon:     horizon,
		Delays:      true,
		SameClock:   r.skew == 0 && !r.has("clock"),
		Over:        make(chan struct{}),
		Calls:       1024,
		Concurrency: 256,
	}
	if r.has(specialLoad) {
		r.plain.Special = &workload.Special{Client: r.admin, History: r.history, Random: newDice(r.seed, 2).Rand, Rate: 2, Aimed: 10}
	}
	var working context.Context
	working, r.stopWorkers = context.WithCancel(ctx)
	if r.has(webhookLoad) {
		r.plain.Webhook, r.plain.Webhooks = "http://receiver.example/due", 30
		r.workers.Go(func() { r.check("the receiver runs", r.receiveWebhooks(working)) })
	}
	r.workers.Go(func() { r.check("a worker runs", r.plain.Work(working)) })
	r.callers.Go(func() { r.plain.Load(calling) })
	r.callers.Go(func() { r.plain.Follow(calling, "followed", 150*time.Millisecond, func() {}) })
	r.callers.Go(func() { r.plain.Special.Load(calling) })

	r.stock = &workload.Stock{Client: r.dial(ctx, stockNamespace, addrs), Random: newDice(r.seed, 3).Rand, Rest: 80 * time.Millisecond}
	r.callers.Go(func() { r.report(r.stock.Run(calling)...) })
	r.startStories(ctx, calling, working)
}

// startStories starts the loads that the plan has, and that judge themselves.
func (r *run) startStories(ctx, calling, working context.Context) {
	addrs := r.cluster.Addrs()
	if r.has(guardsLoad) {
		clients := []*client.Client{r.dial(ctx, "guards", addrs)}
		guards := &workload.Guards{Clients: clients, Seed: r.seed, Timers: 1, Callers: 3, Rest: 500 * time.Millisecond}
		r.callers.Go(func() { r.report(guards.Run(calling)...) })
	}
	if r.has(mixLoad) {
		mix := &workload.Mix{
			Client: r.dial(ctx, "mix", addrs), Seed: r.seed, Concurrency: 8, Log: r.say,
			Touches: 1, Keys: int(r.seed % 2), BulkTimers: 20,
		}
		end, err := mix.Start(ctx)
		if r.check("the mix starts", err) {
			r.callers.Go(func() {
				<-calling.Done()
				r.report(end()...)
			})
		}
	}
	if r.has(heldLoad) {
		held := &workload.Held{Clients: r.plain.Clients, History: r.history, Rate: 5}
		r.callers.Go(func() { held.Load(calling) })
		r.workers.Go(func() { r.check("a worker runs", held.Work(working)) })
	}
	if r.has(noticesLoad) {
		notices := &workload.Notices{Client: r.dial(ctx, "notices", addrs), Rounds: 2, Schedules: 3, Log: r.say}
		notices.Kill = func(node string) func(context.Context) error {
			m := r.machine(node)
			m.kill(2 * time.Second)
			return func(ctx context.Context) error { return poller.Retry(ctx, func() error { return m.Ready(ctx) }) }
		}
		r.callers.Go(func() { r.report(notices.Run(ctx)...) })
	}
}

func (r *run) receiveWebhooks(ctx context.Context) error {
	listener, err := r.world.Net.Start(bubble.WebhookHost).Listen("tcp", bubble.WebhookHost+":80")
	if err != nil {
		return err
	}
	server := &http.Server{Handler: r.plain}
	context.AfterFunc(ctx, func() { _ = server.Close() }) // Serve tells what is wrong
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// drain waits until all timers have fired, and reads the stock.
func (r *run) drain(ctx context.Context) {
	r.check("the cluster works off its timers", r.plain.Drain(ctx, r.say))
	r.check("P1 durable", r.stock.Check(ctx))
}

func (l *load) stopWorking() {
	close(l.plain.Over)
	l.stopWorkers()
	l.workers.Wait()
}
