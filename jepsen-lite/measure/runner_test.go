package measure

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// scripted is a system on which each attempt of a step goes as a script says.
type scripted struct {
	fake
	script map[string][]string // by step or "start": "error", "doubt", "missing" or "interrupt" for each attempt; then all go well
	events []string
	cancel context.CancelFunc
}

func (s *scripted) next(event string) string {
	s.events = append(s.events, event)
	if len(s.script[event]) == 0 {
		return ""
	}
	outcome := s.script[event][0]
	s.script[event] = s.script[event][1:]
	return outcome
}

func (s *scripted) Start(context.Context, string) error {
	switch s.next("start") {
	case "missing":
		return exec.ErrNotFound
	case "error":
		return errors.New("no port")
	}
	return nil
}

// scriptedStep has as its figure the number of events so far, which tells the attempts apart.
func scriptedStep(id string) step {
	return step{id: id, run: func(d *driver, _ context.Context) ([]Row, error) {
		s := d.System.(*scripted)
		switch s.next(id) {
		case "error":
			return nil, errors.New("broken")
		case "doubt":
			d.doubt("late")
		case "interrupt":
			s.cancel()
			return nil, context.Canceled
		}
		return []Row{{Target: id, What: "figure", Values: []float64{float64(len(s.events))}}}, nil
	}}
}

// runScript runs T4, T5 and T6 as one stage, and returns the events, and the results from the JSON file.
func runScript(t *testing.T, o *Options, name string, piled bool, script map[string][]string) (events string, saved []string, err error) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	system := &scripted{script: script, cancel: cancel}
	steps := []step{scriptedStep("T4"), scriptedStep("T5"), scriptedStep("T6")}
	stages, errStages := o.choose([]stage{{setup: plain, piled: piled, steps: steps}})
	r, errRunner := o.newRunner("carillon 1")
	if err := errors.Join(errStages, errRunner); err != nil {
		t.Fatal(err)
	}
	err = r.run(ctx, []Subject{{Name: name, New: func(Config) System { return system }}}, stages)
	if file, failed := readReport(o.json); failed == nil {
		for _, result := range file.seriesOf(name).Results {
			saved = append(saved, strings.Join(append([]string{result.cell("figure")}, result.Failures...), ", "))
		}
	}
	return strings.Join(system.events, " "), saved, err
}

func testOptions(t *testing.T) *Options {
	dir := t.TempDir()
	return &Options{dir: dir, json: filepath.Join(dir, "results.json"), setups: allSetups, began: time.Now(), repeatUntil: time.Hour}
}

func TestWhatGoesWrongIsRepeatedOrMarked(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		script        map[string][]string
		piled, noTime bool
		events        string
		saved         []string
	}{
		"all is well": {events: "start T4 T5 T6", saved: []string{"2", "3", "4"}},
		"the repeat goes well": {
			script: map[string][]string{"T5": {"doubt"}},
			events: "start T4 T5 start T6 start T5",
			saved:  []string{"2", `7 \*, late`, "5"},
		},
		"the repeat goes wrong too": {
			script: map[string][]string{"T5": {"error", "doubt"}},
			events: "start T4 T5 start T6 start T5",
			saved:  []string{"2", "failed, broken, late", "5"},
		},
		"no time for a repeat": {
			script: map[string][]string{"T6": {"doubt"}},
			noTime: true,
			events: "start T4 T5 T6",
			saved:  []string{"2", "3", "failed, late"},
		},
		"no start": {
			script: map[string][]string{"start": {"error"}},
			noTime: true,
			events: "start",
			saved:  slices.Repeat([]string{"failed, start: no port"}, 3),
		},
		"a repeat on a pile keeps the pile's first figure": {
			script: map[string][]string{"T5": {"doubt"}},
			piled:  true,
			events: "start T4 T5 T6 start T4 T5",
			saved:  []string{"2", `7 \*, late`, "4"},
		},
		"nothing runs on a pile after an error": {
			script: map[string][]string{"T5": {"error"}},
			piled:  true,
			events: "start T4 T5 start T4 T5 T6",
			saved:  []string{"2", `6 \*, broken`, `7 \*, not run, because T5 failed: broken`},
		},
	} {
		for _, system := range []string{"peer", carillonName} {
			t.Run(name+"/"+system, func(t *testing.T) {
				t.Parallel()
				o := testOptions(t)
				if c.noTime {
					o.repeatUntil = 0
				}
				events, saved, err := runScript(t, o, system, c.piled, maps.Clone(c.script))
				if events != c.events || !slices.Equal(saved, c.saved) {
					t.Errorf("got %s with %q, want %s with %q", events, saved, c.events, c.saved)
				}
				if wantError := system == carillonName && c.script != nil; (err != nil) != wantError {
					t.Errorf("the run ended with %v, want an error: %v", err, wantError)
				}
			})
		}
	}
}

func TestASystemThatIsNotInstalledIsLeftOut(t *testing.T) {
	t.Parallel()
	events, saved, err := runScript(t, testOptions(t), "peer", false, map[string][]string{"start": {"missing"}})
	if events != "start" || saved != nil || err != nil {
		t.Errorf("got %s with %q, %v", events, saved, err)
	}
}

func TestAnInterruptedRunGoesOnWithUpdate(t *testing.T) {
	t.Parallel()
	o := testOptions(t)
	for _, c := range []struct {
		update bool
		only   string
		script map[string][]string
		events string
		saved  []string
	}{
		{false, "", map[string][]string{"T5": {"doubt"}, "T6": {"interrupt"}}, "start T4 T5 start T6", []string{"2", "failed, late"}},
		{true, "", nil, "start T5 T6", []string{"2", `2 \* †, late`, "3 †"}},
		{true, "T6", nil, "start T6", []string{"2", `2 \* †, late`, "2 †"}},
	} {
		o.update, o.only = c.update, c.only
		events, saved, err := runScript(t, o, "peer", false, c.script)
		if events != c.events || !slices.Equal(saved, c.saved) || (err == nil) != c.update {
			t.Fatalf("got %s with %q, %v, want %s with %q", events, saved, err, c.events, c.saved)
		}
	}
	o.duration = time.Minute
	if _, err := o.newRunner("carillon 1"); err == nil {
		t.Error("results of different durations are mixed")
	}
}

func TestChoose(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		only   string
		setups []setup
		want   []string // nil: an error
	}{
		{"T2,T19a", allSetups, []string{"plain T9", "plain T19a", "slow-disk T9", "slow-disk T19a", "realistic T19a"}},
		{"T4", []setup{slowDisk}, []string{"slow-disk T4a", "slow-disk T4b"}},
		{"T13,T17", allSetups, []string{"plain T12", "plain T13", "plain T17"}},
		{"", []setup{realistic}, []string{"realistic T19a", "realistic T8", "realistic T5", "realistic T7"}},
		{"T5,T99", allSetups, nil},
		{"T5,", allSetups, nil},
		{"T20", []setup{slowDisk}, nil},
	} {
		stages, err := (&Options{only: c.only, setups: c.setups}).choose(plan)
		var got []string
		for _, stage := range stages {
			for _, step := range stage.steps {
				got = append(got, fmt.Sprint(stage.setup, " ", step.id))
			}
		}
		if !slices.Equal(got, c.want) || (err != nil) != (c.want == nil) {
			t.Errorf("-only %q: got %q, %v, want %q", c.only, got, err, c.want)
		}
	}
	for s, only := range pairTargets {
		if _, err := (&Options{only: only, setups: []setup{s}}).choose(plan); err != nil {
			t.Error(err)
		}
	}
}

// faulty delivers each timer by itself, and does wrong what its fields say.
type faulty struct {
	fake
	shift   time.Duration // of the hundredth delivery; more than an hour loses it
	service time.Duration // of each schedule, one at a time
	turn    chan struct{}
}

func (f *faulty) Schedule(ctx context.Context, timers []Timer) error {
	f.turn <- struct{}{}
	time.Sleep(f.service)
	<-f.turn
	return f.fake.Schedule(ctx, timers)
}

func (f *faulty) Work(ctx context.Context, handle func(string)) error {
	for n := 1; ; n++ {
		select {
		case t := <-f.timers:
			if n == 100 {
				t.Due = t.Due.Add(f.shift)
			}
			go func() {
				if local.Pause(ctx, time.Until(t.Due)) == nil {
					handle(t.ID)
				}
			}()
		case <-ctx.Done():
			return nil
		}
	}
}

func TestLoadsDoubtWhatWentWrong(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		step           step
		shift, service time.Duration
		want           string
	}{
		{stepT19a, 0, 0, ""},
		{stepT19a, -time.Millisecond, 0, "of 2,500 timers, 1 came early and 0 never"},
		{stepT19a, 2 * time.Hour, 0, "of 2,500 timers, 0 came early and 1 never"},
		{stepT19a, 5 * time.Second, 0, "a timer was 5,000 ms late"},
		{stepT19a, 0, 1250 * time.Microsecond, "only 800 of 1,000 schedules a second were accepted"},
		{stepT9, 0, 0, ""},
		{stepT9, 21 * time.Second, 0, "a timer was 21,000 ms late"},
		{step{run: (*driver).pace}, 0, 0, ""},
		{step{run: (*driver).pace}, 0, 1250 * time.Microsecond, "only 800 of 1,000 schedules a second were accepted"},
	} {
		synctest.Test(t, func(t *testing.T) {
			system := &faulty{fake: fake{make(chan Timer, 2500)}, shift: c.shift, service: c.service, turn: make(chan struct{}, 1)}
			r, err := (&driver{System: system, Options: &Options{duration: time.Second}}).attempt(t.Context(), c.step)
			if got := strings.Join(r.Failures, ""); got != c.want || r.Valid != (c.want == "") || err != nil {
				t.Errorf("%s: got %q, valid %v, %v, want %q", c.step.id, got, r.Valid, err, c.want)
			}
		})
	}
}

// A schedule that takes long must neither hold up the next ones nor be hidden.
func TestSteadyFigures(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		system := &faulty{fake: fake{make(chan Timer, 2500)}, service: 40 * time.Millisecond, turn: make(chan struct{}, steadyCallers)}
		rows, err := stepT19a.run(&driver{System: system, Options: &Options{duration: time.Second}}, t.Context())
		var got []string
		for _, row := range rows {
			got = append(got, numbers(row.Values))
		}
		if want := []string{"0", "1,000", "40 / 40", "0 / 0"}; !slices.Equal(got, want) || err != nil {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	})
}

// An update must not fill a peer with a million timers for a step that only Carillon takes.
func TestAStepIsWantedOnlyOfSystemsThatCanTakeIt(t *testing.T) {
	t.Parallel()
	r := &runner{Options: &Options{only: "T11a,T14", setups: allSetups}, report: &report{}}
	stages, err := r.choose(plan)
	if err != nil {
		t.Fatal(err)
	}
	peer := Subject{Name: "peer", New: func(Config) System { return &fake{} }}
	for want, subject := range map[string]Subject{"T11a T12 T14": r.carillon(), "T12": peer} {
		var ids []string
		for _, stage := range stages {
			ids = append(ids, r.wanted(subject, stage)...)
		}
		if got := strings.Join(ids, " "); got != want {
			t.Errorf("%s takes %s, want %s", subject.Name, got, want)
		}
	}
}
