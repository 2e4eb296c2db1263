package alerts

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/local"
	"github.com/carillon-timers/carillon/jepsen-lite/poll"
)

const (
	// patience is far beyond what any wait takes. It is multiplied for the rules as they are shipped.
	patience         = 3 * time.Minute
	realTimePatience = 15 * patience
	pollEvery        = time.Second
	shards           = 2
)

// drill is one run of a scenario. Its methods end the test if they fail.
type drill struct {
	*testing.T
	*local.Cluster
	monitoring *monitoring
	job, dir   string
	// began is when the fault began.
	began time.Time
	// n1 to n3 are the first nodes, as far as there are any.
	n1, n2, n3 *local.Node

	// background ends once the alerts have fired.
	background     context.Context
	endBackground  context.CancelFunc
	backgroundWork sync.WaitGroup
}

func newDrill(t *testing.T, m *monitoring, s scenario) *drill {
	d := &drill{T: t, monitoring: m, job: s.name, dir: t.TempDir(), began: time.Now()}
	// Many clusters share the machine, and a needless election would be a true alert that the scenario does not expect.
	args := s.args
	if args == nil {
		args = []string{"--timeouts", "3"}
	}
	var err error
	d.Cluster, err = local.NewCluster(*binary, d.dir, cmp.Or(s.nodes, 3), shards, args...)
	d.check(err)
	first := append(slices.Clone(d.Nodes), nil, nil)
	d.n1, d.n2, d.n3 = first[0], first[1], first[2]
	d.background, d.endBackground = context.WithCancel(t.Context())
	t.Cleanup(func() {
		d.stopBackground()
		d.Kill()
		d.Stop()
		d.scrape()
		if t.Failed() {
			d.showLogs()
		}
	})
	return d
}

func (d *drill) showLogs() {
	for _, n := range d.All() {
		log, _ := os.ReadFile(n.Log) // a node that never started has none
		d.Logf("the end of the log of %s:\n%s", n.Name, log[max(0, len(log)-2000):])
	}
}

func (d *drill) check(err error) {
	d.Helper()
	if err != nil {
		d.Fatal(err)
	}
}

// poller waits longer for a drill in real time.
func (d *drill) poller() poll.Poller {
	if *realTime {
		return poll.Every(pollEvery).For(realTimePatience)
	}
	return poll.Every(pollEvery).For(patience)
}

// awaitSeries waits until both servers have a result for an expression, in which JOB stands for the job's label.
func (d *drill) awaitSeries(expr string) {
	d.Helper()
	expr = strings.ReplaceAll(expr, "JOB", fmt.Sprintf("job=%q", d.job))
	for _, server := range d.monitoring.servers {
		d.poller().Eventually(d, func() error {
			series, err := server.query(expr)
			if err == nil && len(series) == 0 {
				err = fmt.Errorf("the %s server has nothing for %s", server.Name, expr)
			}
			return err
		})
	}
}

// start starts the nodes, and waits until both servers see a healthy cluster.
func (d *drill) start() {
	d.startNodes()
	d.scrape(d.Nodes...)
	d.awaitSeries(fmt.Sprint("count(carillon_problems{JOB} == 0 and carillon_ready == 1) == ", len(d.Nodes)))
	d.awaitSeries("max(carillon_moves{JOB}) == 0")
}

func (d *drill) startNodes() {
	ctx, cancel := context.WithTimeout(d.Context(), patience)
	defer cancel()
	d.check(d.Start())
	d.check(d.WaitReady(ctx))
}

// scrape leaves only these nodes in service discovery.
func (d *drill) scrape(nodes ...*local.Node) {
	var addrs []string
	for _, n := range nodes {
		addrs = append(addrs, n.HTTP)
	}
	d.check(d.monitoring.setTargets(d.job, addrs))
}

// restart stops a node and starts it with further options.
func (d *drill) restart(n *local.Node, args ...string) {
	n.Stop()
	n.Args = append(n.Args, args...)
	d.check(n.Start())
}

// wipe kills a node and deletes its data directory.
func (d *drill) wipe(n *local.Node) {
	n.Kill()
	d.check(os.RemoveAll(n.Dir))
}

// setOption changes the value of an option that a node has.
func setOption(n *local.Node, option, value string) { n.Args[slices.Index(n.Args, option)+1] = value }

// command returns a command of the command line that talks to this cluster.
func (d *drill) command(ctx context.Context, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, *binary, strings.Fields(line)...)
	cmd.Dir = d.dir
	cmd.Env = append(os.Environ(), "CARILLON_CONFIG="+os.DevNull, "CARILLON_ADDR="+strings.Join(d.Addrs(), ","))
	return cmd
}

// carillon runs a command line, which must succeed.
func (d *drill) carillon(line string) {
	d.Helper()
	if out, err := d.command(d.Context(), line).CombinedOutput(); err != nil {
		d.Fatalf("carillon %s: %v\n%s", line, err, out)
	}
}

// system runs a program of the system, which must succeed.
func (d *drill) system(words ...string) {
	d.Helper()
	if out, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
		d.Fatalf("%s: %v\n%s", words, err, out)
	}
}

// post makes a call over HTTP, and returns the status and the body. The status is 0 if there was no response.
func post(ctx context.Context, n *local.Node, call, body string) (status int, answer string) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+n.HTTP+"/v1/"+call, strings.NewReader(body))
	if err != nil {
		return 0, err.Error()
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body) // what has arrived is enough for a message
	return response.StatusCode, string(text)
}

// schedule schedules a timer at the first node. The timer's fields are given in JSON.
func (d *drill) schedule(id, fields string) (status int, answer string) {
	return post(d.Context(), d.n1, "timers/schedule", fmt.Sprintf(`{"timer": {"id": %q, %s}}`, id, fields))
}

// mustSchedule is schedule for a timer that must be accepted.
func (d *drill) mustSchedule(id, fields string) {
	d.Helper()
	if status, answer := d.schedule(id, fields); status != http.StatusOK {
		d.Fatalf("schedule %s: %d %s", id, status, answer)
	}
}

// repeat does something in the background, with pauses, until the alerts have fired.
func (d *drill) repeat(pause time.Duration, do func(round int)) {
	d.backgroundWork.Go(func() {
		for round := 0; d.background.Err() == nil; round++ {
			do(round)
			d.pause(pause)
		}
	})
}

// pause waits, unless the background work is to end.
func (d *drill) pause(duration time.Duration) { _ = local.Pause(d.background, duration) }

func (d *drill) stopBackground() {
	d.endBackground()
	d.backgroundWork.Wait()
}

// freeze stops a node's process for some time.
func (d *drill) freeze(n *local.Node, duration time.Duration) {
	n.Signal(syscall.SIGSTOP)
	d.pause(duration)
	n.Signal(syscall.SIGCONT)
}

// leader finds the node that fires the timers of shard 0. It is nil while there is none.
func (d *drill) leader() *local.Node {
	for _, n := range d.Nodes {
		if _, shards := post(d.Context(), n, "cluster/shards", "{}"); leaderOfFirstShard(shards) == n.Name {
			return n
		}
	}
	return nil
}

func leaderOfFirstShard(answer string) string {
	var response struct {
		Shards []struct {
			Leader string
			Firing bool
		}
	}
	if json.Unmarshal([]byte(answer), &response) != nil || len(response.Shards) == 0 || !response.Shards[0].Firing {
		return ""
	}
	return response.Shards[0].Leader
}
