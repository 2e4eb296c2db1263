package alerts

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

var (
	binary           = flag.String("binary", "", "the carillon `program`; without it no cluster is started")
	clockedBinary    = flag.String("clocked", "", "the `program` built from jepsen-lite/clocked")
	prometheusBinary = flag.String("prometheus", "", "the prometheus `program`")
	realTime         = flag.Bool("real-time", false, "use the rules as they are shipped, and scrape every 15 seconds")
)

// scenario is one way to break a cluster. Alerts are named without their prefix, and separated by spaces.
type scenario struct {
	name string
	// nodes is 3 by default. args are further options of all of them.
	nodes int
	args  []string
	// prepare runs before the nodes start, and mend after the alerts have fired. Both may be nil. So may strike, if
	// the nodes start with the fault.
	prepare, strike, mend func(*drill)
	// fires are the alerts that must fire. mayFire are those that are true as well, depending on timing.
	fires, mayFire string
}

// ofTheMachine are the alerts that the test's own machine can rightly raise, if it is busy or its disk is filling.
var ofTheMachine = []string{"DiskSlow", "DiskFills", "LeadersChangeOften", "FiringLate"}

func scenarios() []scenario {
	return slices.Concat(outages, damage, operations, shortages, farTimers, deliveries, outboxes)
}

func TestScenarios(t *testing.T) {
	if *binary == "" {
		t.Skip("make alerts runs this")
	}
	m := startMonitoring(t)
	t.Cleanup(func() { m.servers[0].checkRules(t) })
	t.Run("outage/no-node-was-ever-seen", func(t *testing.T) {
		d := &drill{T: t, monitoring: m, began: time.Now()}
		d.awaitAlerts([]string{"ClusterDown"})
	})
	for _, s := range scenarios() {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			s.run(newDrill(t, m, s))
		})
	}
}

func (s scenario) run(d *drill) {
	if s.prepare != nil {
		s.prepare(d)
	}
	d.start()
	if s.strike != nil {
		d.awaitQuiet()
		d.began = time.Now()
		s.strike(d)
	}
	fires := strings.Fields(s.fires)
	d.awaitAlerts(fires)
	d.stopBackground()
	if s.mend != nil {
		s.mend(d)
		d.awaitQuiet()
	}
	d.rejectAlerts(slices.Concat(fires, strings.Fields(s.mayFire)))
}

// awaitAlerts waits until each of the alerts has fired on both servers.
func (d *drill) awaitAlerts(names []string) {
	for _, name := range names {
		for _, server := range d.monitoring.servers {
			d.poller().Eventually(d, func() error {
				fired, err := server.fired(d.job, d.began)
				if err == nil && !slices.Contains(fired, name) {
					err = fmt.Errorf("the %s server has raised %q, but not %s", server.Name, fired, name)
				}
				return err
			})
		}
		d.Logf("Carillon%s has fired within %v", name, time.Since(d.began).Round(time.Second))
	}
}

// awaitQuiet waits until no alert fires, or is about to.
func (d *drill) awaitQuiet() {
	for _, server := range d.monitoring.servers {
		d.poller().Eventually(d, func() error {
			active, err := server.active(d.job)
			if active = without(active, ofTheMachine); len(active) > 0 {
				return fmt.Errorf("the cluster is healthy, and the %s server has %q", server.Name, active)
			}
			return err
		})
	}
}

// rejectAlerts fails if any but the allowed alerts has fired since the fault began.
func (d *drill) rejectAlerts(allowed []string) {
	for _, server := range d.monitoring.servers {
		fired, err := server.fired(d.job, d.began)
		d.check(err)
		if wrong := without(fired, slices.Concat(allowed, ofTheMachine)); len(wrong) > 0 {
			d.Errorf("the %s server has wrongly raised %q", server.Name, wrong)
		}
	}
}

func without(names, unwanted []string) []string {
	return slices.DeleteFunc(names, func(name string) bool { return slices.Contains(unwanted, name) })
}
