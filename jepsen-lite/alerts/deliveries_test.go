package alerts

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"syscall"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// work runs a worker on a queue until the alerts have fired. Its handler is a command.
func (d *drill) work(queue, handler string) {
	d.backgroundWork.Go(func() {
		if out, err := d.command(d.background, "work "+queue+" -- "+handler).CombinedOutput(); d.background.Err() == nil {
			d.Errorf("the worker has ended: %v\n%s", err, out)
		}
	})
}

// receive fetches the due timers of the queue q from n1, with further fields of the request.
func (d *drill) receive(fields string) {
	post(d.background, d.n1, "deliveries/receive", `{"queue": "q", `+fields+`}`)
}

var deliveries = []scenario{
	{
		name:   "deliveries/a-queue-has-no-worker",
		nodes:  1,
		strike: func(d *drill) { d.carillon("schedule waits --in 1ms --queue q") },
		fires:  "OverdueGrows",
		mend:   func(d *drill) { d.carillon("work q --count 1") },
	},
	{
		name:  "deliveries/a-worker-stays-behind",
		nodes: 1,
		strike: func(d *drill) {
			d.repeat(time.Second, func(round int) {
				d.schedule(fmt.Sprint(round), `"queue": "q", "delay": "1ms"`)
				if round >= 12 {
					d.receive(`"max": 1, "ack": true`)
				}
			})
		},
		fires:   "DeliveriesLate",
		mayFire: "OverdueGrows",
	},
	{
		name:  "deliveries/a-node-is-starved-of-cpu",
		nodes: 1,
		args:  []string{"--timeouts", "10"},
		strike: func(d *drill) {
			for i := range 600 {
				d.mustSchedule(fmt.Sprint(i), fmt.Sprintf(`"queue": "q", "delay": "%dms"`, 1+200*i))
			}
			d.repeat(100*time.Millisecond, func(int) { d.receive(`"max": 100, "ack": true`) })
			d.repeat(1200*time.Millisecond, func(int) { d.freeze(d.n1, 1800*time.Millisecond) })
		},
		fires:   "FiringLate",
		mayFire: "ClusterDown", // scrapes time out
	},
	{
		// The timer is scheduled, delivered and dead between two scrapes, so one server never sees its counter at 0.
		name:  "deliveries/the-first-dead-letter-of-a-new-queue",
		nodes: 1,
		strike: func(d *drill) {
			d.mustSchedule("doomed", `"queue": "q", "delay": "1ms", "retry": {"maxAttempts": 1, "lease": "100ms"}`)
			d.receive(`"wait": "10s"`)
		},
		fires:   "DeadLetters",
		mayFire: "LeasesLapse",
		mend:    func(*drill) {},
	},
	{
		name:  "deliveries/handlers-outlast-their-lease",
		nodes: 1,
		strike: func(d *drill) {
			d.carillon("schedule slow --in 1ms --queue q --lease 500ms --backoff 10ms --max-backoff 10ms")
			d.repeat(pollEvery, func(int) { d.receive(`"wait": "1s"`) })
		},
		fires:   "LeasesLapse",
		mayFire: "TimersFailing",
	},
	{
		name:  "deliveries/a-schedule-keeps-failing",
		nodes: 1,
		strike: func(d *drill) {
			d.carillon("schedule report --every 1s --queue q --succeed-within 2s")
			d.work("q", "false")
		},
		fires:   "SchedulesFailing DeadlineMissed",
		mayFire: "TimersFailing OverdueGrows",
		mend:    func(d *drill) { d.carillon("work q --count 2") },
	},
	{
		name:  "deliveries/a-timer-keeps-failing",
		nodes: 1,
		strike: func(d *drill) {
			d.carillon("schedule invoice --in 1ms --queue q --max-backoff 2s")
			d.work("q", "false")
		},
		fires: "TimersFailing",
		mend:  func(d *drill) { d.carillon("work q --count 1") },
	},
	{
		name:  "deliveries/a-webhook-host-hangs-up",
		nodes: 1,
		args:  []string{"--webhook-allow", "127.0.0.1", "--timeouts", "3"},
		strike: func(d *drill) {
			host := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
			d.Cleanup(host.Close)
			d.carillon("schedule hook --in 1ms --max-backoff 1s --webhook " + host.URL)
		},
		fires:   "WebhookHostFailing",
		mayFire: "TimersFailing OverdueGrows",
	},
	{
		name:    "deliveries/an-at-most-once-timer-is-in-doubt",
		args:    []string{"--timeouts", "5"},
		strike:  completeWithoutMajority,
		fires:   "AtMostOnceLost",
		mayFire: withoutMajority + " NodeNotScraped OverdueGrows",
	},
}

// completeWithoutMajority has a leader complete an at-most-once timer just after its followers have stopped.
func completeWithoutMajority(d *drill) {
	for i := range 16 { // each shard gets some
		d.mustSchedule(fmt.Sprint(i), `"queue": "q", "delay": "1ms", "guarantee": "GUARANTEE_AT_MOST_ONCE"`)
	}
	var leader *local.Node
	d.poller().Eventually(d, func() error {
		if leader = d.leader(); leader == nil {
			return errors.New("shard 0 has no leader")
		}
		return nil
	})
	for _, n := range d.Nodes {
		if n != leader {
			n.Signal(syscall.SIGSTOP)
		}
	}
	post(d.Context(), leader, "deliveries/receive", `{"queue": "q", "max": 16, "wait": "5s"}`)
}
