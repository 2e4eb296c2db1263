package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/judge"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
	"github.com/carillon-timers/carillon/jepsen-lite/workload"
)

// Options of a run.
type Options struct {
	Binary, Older, Previous     string
	Scenario, Out, Pages        string
	Kills, Rounds, Rate, Shards int
	MemoryMiB                   int
	Days, ServerFlags           string
	Times, Payload              int
	Seed                        uint64
	Timeout                     time.Duration
	Mix                         bool
	Random                      *rand.Rand
}

// leaderFaults are the scenarios that hit leaders again and again.
var leaderFaults = map[string][]fault{
	"kills":   {kill},
	"freezes": {freeze},
	"full":    {fullDisk},
	"hangs":   {hungDisk},
	// Slow as a machine that swaps, and as one that stands still for nearly as long as a heartbeat time-out (500 ms).
	"slow": {slow(40*time.Millisecond, 10*time.Millisecond), slow(450*time.Millisecond, 50*time.Millisecond)},
}

// run is a run under way.
type run struct {
	Options
	cluster  *local.Cluster
	workload *workload.Workload
	nemesis  *Nemesis
	history  *judge.History
	started  time.Time
	disks    map[string]*local.Disk // by node, if the scenario hits them
	mixed    []judge.Violation
	losses   []loss // of all disks
	stock    stock  // of the drills far-*
}

func (r *run) log(format string, args ...any) {
	fmt.Printf("%6.1fs  %s\n", time.Since(r.started).Seconds(), fmt.Sprintf(format, args...))
}

// Run does one run: load, heal, wait, read, judge. It returns whether all promises held.
func Run(ctx context.Context, o Options) (green bool, err error) {
	r := &run{Options: o, history: &judge.History{}, started: time.Now()}
	kept := o.Out != ""
	if !kept {
		if r.Out, err = os.MkdirTemp("", "jepsen-lite-"); err != nil {
			return false, err
		}
		defer func() {
			if green {
				os.RemoveAll(r.Out)
			}
		}()
	} else if err := os.MkdirAll(r.Out, 0o755); err != nil {
		return false, err
	}
	r.log("scenario %s, seed %d, logs and history in %s", o.Scenario, o.Seed, r.Out)
	if r.Scenario == "bad-days" {
		return r.liveBadDays(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	defer r.unmountDisks()
	if err := r.mountDisks(); err != nil {
		return false, err
	}
	if err := r.setUp(ctx); err != nil {
		return false, err
	}
	defer r.cluster.Stop()
	if exhaustions[r.Scenario] != nil {
		return r.exhaust(ctx), nil
	}
	if err := r.load(ctx); err != nil {
		return false, errors.Join(err, r.history.Save(filepath.Join(r.Out, "history.jsonl")))
	}
	if err := r.noteLeads(); err != nil {
		return false, err
	}
	return r.judge(), r.history.Save(filepath.Join(r.Out, "history.jsonl"))
}

// servers says what the nodes run. It also gives the scenarios that need it their own number of shards.
func (r *run) servers() (binary string, flags []string) {
	binary = r.Binary
	if traps[r.Scenario] != nil {
		r.Shards, r.Rounds = 1, 1
	}
	if drills[r.Scenario] != nil {
		flags = []string{"--snapshot-entries", "100"} // so that there are some
	}
	if r.isFarDrill() {
		r.Shards = 1 // so that a node is the leader or a follower
		flags = append(flags, "--log-level", "debug")
	}
	if r.isPowerDrill() {
		r.Shards, r.Rounds, r.Rate = powerShards, 1, min(r.Rate, powerRate)
		flags = append(flags, "--log-level", "debug")
	}
	switch r.Scenario {
	case "power-bolt":
		flags = append(flags, "--log-store", "bolt")
	case "autoreplace":
		flags = append(flags, "--replace-dead-after", deadAfter.String())
	case "memory":
		flags = []string{"--memory-limit", fmt.Sprint(r.MemoryMiB, "MiB")}
	case "bad-days":
		flags = []string{"--memory-limit", fmt.Sprint(r.MemoryMiB, "MiB"), "--webhook-allow", "127.0.0.1/32", "--pprof"}
	case "total-loss":
		flags = append(flags, r.backupFlags()...)
	case "upgrade":
		binary = r.Previous
	case "log-gap":
		flags = []string{"--append-entries", "4", "--snapshot-entries", fmt.Sprint(gapEntries), "--log-level", "debug"}
	case "old-binary":
		binary = r.Older
	}
	return binary, append(flags, strings.Fields(r.ServerFlags)...)
}

// setUp starts the cluster and connects two clients: one that knows all nodes, and one that has to find them.
func (r *run) setUp(ctx context.Context) (err error) {
	binary, flags := r.servers()
	if r.cluster, err = local.NewCluster(binary, r.Out, 3, r.Shards, flags...); err != nil {
		return err
	}
	r.cluster.SetFarTimers(r.farTimers()...)
	if r.Scenario == "pair" {
		if err := r.cluster.AddProxies(); err != nil {
			return err
		}
	}
	if err := r.cluster.Start(); err != nil {
		return err
	}
	ready, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if err := r.cluster.WaitReady(ready); err != nil {
		r.cluster.Stop()
		return err
	}
	r.log("three nodes are ready")
	var clients []*client.Client
	for _, addrs := range [][]string{r.cluster.Addrs(), r.cluster.Addrs()[:1]} {
		c, err := client.Dial(ctx, client.Config{Addrs: addrs})
		if err != nil {
			r.cluster.Stop()
			return err
		}
		clients = append(clients, c)
	}
	r.setUpWorkload(clients)
	r.nemesis = &Nemesis{
		Cluster: r.cluster,
		Client:  clients[0],
		History: r.history,
		Random:  rand.New(rand.NewPCG(r.Seed, 2)),
		Log:     r.log,
		Aim:     r.workload.Special.Aim,
	}
	return nil
}

func (r *run) setUpWorkload(clients []*client.Client) {
	r.workload = &workload.Workload{
		Clients: clients,
		History: r.history,
		Random:  r.Random,
		Rate:    r.Rate,
		Spread:  4 * time.Second,
		Cancels: 10, Moves: 10, Nacks: 5, Silent: 2,
		Far:         30,
		Horizon:     horizon,
		Calls:       4096,
		Concurrency: 2048,
		Over:        make(chan struct{}),
		Special: &workload.Special{
			Client: clients[0], History: r.history, Random: rand.New(rand.NewPCG(r.Seed, 3)), Rate: max(1, r.Rate/25), Aimed: 200,
		},
	}
}

// load runs the workload and the nemesis, heals, and waits until what is due has been worked off.
func (r *run) load(ctx context.Context) error {
	working, stopWorking := context.WithCancel(ctx)
	worked := make(chan error, 1)
	go func() { worked <- r.workload.Work(working) }() // received below
	loading, stopLoading := context.WithCancel(ctx)
	loaded, special := make(chan int, 1), make(chan int, 1)
	go func() { loaded <- r.workload.Load(loading) }()          // received below
	go func() { special <- r.workload.Special.Load(loading) }() // received below
	watched := make(chan error, 1)
	go func() { watched <- pulse(working, r.Out, r.history) }() // received below
	farMoved, binary, nodes := make(chan error, 1), r.Binary, r.cluster.All()
	go func() { farMoved <- awaitFarMoves(working, binary, nodes) }() // received below

	err := r.attackMixed(ctx)
	stopLoading()
	r.log("%d timers scheduled, and %d recurring and other special ones", <-loaded, <-special)
	if err == nil {
		err = r.drain(ctx)
	}
	close(r.workload.Over)
	stopWorking()
	return errors.Join(err, <-worked, <-watched, <-farMoved)
}

// attackMixed is attack with the mix beside it, where all servers know of it and no timer is lost.
func (r *run) attackMixed(ctx context.Context) error {
	if !r.Mix || slices.Contains([]string{"old-binary", "upgrade", "total-loss"}, r.Scenario) {
		return r.attack(ctx)
	}
	end, err := r.startMix(ctx)
	if err != nil {
		return err
	}
	defer func() { r.mixed = end() }()
	return r.attack(ctx)
}

func (r *run) attack(ctx context.Context) error {
	if s, ok := drills[r.Scenario]; ok {
		return r.practise(ctx, s)
	}
	if s, ok := traps[r.Scenario]; ok {
		return r.practise(ctx, s)
	}
	if b, ok := leaderFaults[r.Scenario]; ok {
		return r.nemesis.HitLeaders(ctx, b, r.Kills)
	}
	return fmt.Errorf("scenario %q is none of %s", r.Scenario, scenarios())
}

func scenarios() string {
	names := slices.Concat(
		slices.Sorted(maps.Keys(leaderFaults)),
		slices.Sorted(maps.Keys(exhaustions)),
		[]string{"bad-days"},
		slices.Sorted(maps.Keys(drills)),
		slices.Sorted(maps.Keys(traps)),
	)
	return strings.Join(names, ", ")
}

// drain waits until the cluster keeps no pending timer, for at most a minute after the last one was due.
func (r *run) drain(ctx context.Context) error {
	if err := r.cluster.WaitReady(ctx); err != nil {
		return err
	}
	return r.workload.Drain(ctx, r.log)
}

// noteLeads adds to the history who led which shard from when on.
func (r *run) noteLeads() error {
	var logs []string
	for _, p := range r.cluster.All() {
		text, err := os.ReadFile(p.Log)
		if err != nil {
			return fmt.Errorf("read who led: %w", err)
		}
		logs = append(logs, string(text))
	}
	leads, err := judge.Leads(logs...)
	for _, e := range leads {
		r.history.Add(e)
	}
	return err
}

func (r *run) judge() bool {
	report := judge.Judge(r.history.Events())
	report.Violations = withoutExcused(report.Violations, r.losses)
	r.judgeLateness(&report)
	r.judgeReplicas(&report)
	report.Violations = append(report.Violations, r.mixed...)
	fmt.Println(report.Table())
	return r.conclude(report)
}

// conclude writes the page, prints the first violations, and returns whether there is none.
func (r *run) conclude(report judge.Report) (green bool) {
	r.writePage(report)
	for i, v := range report.Violations {
		if i == 10 {
			fmt.Printf("and %d more\n", len(report.Violations)-i)
			break
		}
		fmt.Println(v)
	}
	return len(report.Violations) == 0
}
