package alerts

import (
	"path/filepath"
	"strings"

	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// outbox is a database and its relay.
type outbox struct {
	postgres *local.Postgres
	relay    *local.Node
}

// startOutbox starts an outbox, and waits until its relay is scraped. The relay shares the job of the cluster.
// The rows go to the namespace shop, which has room for one timer.
func (d *drill) startOutbox() outbox {
	d.carillon("namespace create shop --max-timers 1")
	postgres, err := local.StartPostgres(d.Context(), "fsync=off")
	d.check(err)
	d.Cleanup(postgres.Remove)
	o := outbox{postgres: postgres, relay: &local.Node{HTTP: freeAddr(d.T)}}
	schema, err := d.command(d.Context(), "outbox --print-sql --namespace shop").Output()
	d.check(err)
	o.execute(d, string(schema))
	o.relay.Name, o.relay.Path, o.relay.Log = "relay", *binary, filepath.Join(d.dir, "relay.log")
	o.relay.Args = []string{
		"outbox", "--postgres", postgres.URL("postgres"), "--addr", strings.Join(d.Addrs(), ","), "--http", o.relay.HTTP,
	}
	d.check(o.relay.Start())
	d.Cleanup(o.relay.Kill)
	d.scrape(d.n1, o.relay)
	d.awaitSeries("carillon_outbox_active{JOB} == 1")
	return o
}

func (o outbox) execute(d *drill, sql string) {
	d.check(o.postgres.Tools.Run(d.Context(), o.postgres.Dir, "psql", "--no-psqlrc", "-d", o.postgres.URL("postgres"), "-c", sql))
}

var outboxes = []scenario{
	{
		name:   "outbox/the-relay-dies",
		nodes:  1,
		strike: func(d *drill) { d.startOutbox().relay.Kill() },
		fires:  "OutboxRelayDown",
	},
	{
		name:   "outbox/the-database-dies",
		nodes:  1,
		strike: func(d *drill) { d.startOutbox().postgres.Crash() },
		fires:  "OutboxDatabaseDown",
	},
	{
		name:  "outbox/the-rows-are-for-a-lost-cluster",
		nodes: 1,
		strike: func(d *drill) {
			d.startOutbox().execute(d, "UPDATE carillon.lease SET holder = 'earlier cluster=lost'")
		},
		fires: "OutboxClusterChanged",
	},
	{
		name:  "outbox/rows-are-refused-or-wait",
		nodes: 1,
		strike: func(d *drill) {
			o := d.startOutbox()
			o.execute(d, `
				SELECT carillon.schedule('wrong', '{"queue": "q", "cron": "61 * * * *"}');
				SELECT carillon.schedule('fits', '{"queue": "q", "in": "1h"}');
				SELECT carillon.schedule('waits', '{"queue": "q", "in": "1h"}');`)
		},
		fires:   "OutboxRefusals OutboxBehind",
		mayFire: "QuotaReached",
		mend:    func(d *drill) { d.carillon("namespace update shop --max-timers 10") },
	},
}
