package measure

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// startLimit bounds the start of a system.
const startLimit = time.Minute

// runner takes the systems through the stages, and decides which figures count.
//
// A step has gone wrong if it ends with an error, or if it doubts its own figures. The next step then gets fresh
// servers, so that it does not inherit a backlog. When all stages are through, each such step is repeated once. The
// report keeps every failure, and a failure of Carillon also fails the run, even if the repeat goes well.
type runner struct {
	*Options
	report *report
	later  string // for result.Later

	failed []error // what has gone wrong with Carillon
}

// job is a stage on a system.
type job struct {
	subject Subject
	stage   stage
	// counts has the IDs of the steps whose results are recorded. Another step runs only to prepare for them.
	counts []string
}

func (j job) has(s step) bool { return slices.Contains(j.counts, s.id) }

func (r *runner) run(ctx context.Context, subjects []Subject, stages []stage) error {
	var jobs []job
	for _, stage := range stages { // each stage on all systems in turn: figures that are compared lie close in time
		for _, subject := range subjects {
			if !stage.carillonOnly || subject.Name == carillonName {
				jobs = append(jobs, job{subject, stage, r.wanted(subject, stage)})
			}
		}
	}
	for _, j := range jobs {
		if err := r.do(ctx, j); err != nil {
			return errors.Join(append(r.failed, err)...)
		}
	}
	for _, j := range jobs {
		j.counts = r.wentWrong(j)
		if len(j.counts) == 0 {
			continue
		}
		if time.Since(r.began) >= r.repeatUntil {
			r.log("no time is left to repeat what went wrong; -update does that")
			break
		}
		r.log("repeating what went wrong")
		if err := r.do(ctx, j); err != nil {
			return errors.Join(append(r.failed, err)...)
		}
	}
	return errors.Join(r.failed...)
}

// wanted tells which steps of a stage a system is to take. An update without -only is for those that lack a figure.
func (r *runner) wanted(subject Subject, stage stage) (ids []string) {
	for _, s := range stage.steps {
		if s.needs != nil && !s.needs(subject.New(Config{})) {
			continue
		}
		before := r.report.seriesOf(subject.Name).find(stage.setup, s.id)
		if before == nil || !before.Valid || r.names(s) {
			ids = append(ids, s.id)
		}
	}
	return ids
}

// wentWrong returns the steps of a job whose last attempt went wrong.
func (r *runner) wentWrong(j job) (ids []string) {
	for _, id := range j.counts {
		if last := r.report.seriesOf(j.subject.Name).find(j.stage.setup, id); last != nil && !last.Valid {
			ids = append(ids, id)
		}
	}
	return ids
}

// do runs a job. Its error ends the run; what goes wrong with a system does not.
func (r *runner) do(ctx context.Context, j job) (err error) {
	began, steps := time.Now(), j.stage.with(j.has).steps
	if len(steps) == 0 {
		return nil
	}
	for len(steps) > 0 && err == nil {
		steps, err = r.onFreshServers(ctx, j, steps)
	}
	r.log("%s, %s: the stage took %.0f s", j.subject.Name, j.stage.setup, time.Since(began).Seconds())
	return err
}

// onFreshServers runs steps until one goes wrong, and returns those that are left.
func (r *runner) onFreshServers(ctx context.Context, j job, steps []step) (left []step, err error) {
	dir, err := r.stageDir()
	if err != nil {
		return nil, err
	}
	system, failures := j.subject.New(r.config(j.stage)), len(r.failed)
	defer func() {
		system.Stop()
		if len(r.failed) == failures {
			err = errors.Join(err, os.RemoveAll(dir))
		}
	}()
	d, err := r.start(ctx, system, j.stage, dir)
	if errors.Is(err, exec.ErrNotFound) {
		r.report.note(fmt.Sprintf("%s was not measured in the setup %s: %v.", j.subject.Name, j.stage.setup, err))
		return nil, nil
	}
	if err != nil {
		return nil, r.giveUp(ctx, j, steps, err)
	}
	column := r.report.seriesOf(j.subject.Name)
	column.Title, column.FailsOver = system.Title(), failsOver(system)
	for i, step := range steps {
		r.log("%s, %s: %s", j.subject.Name, j.stage.setup, step.id)
		attempt, failed := d.attempt(ctx, step)
		if err := r.record(ctx, j, step, attempt); err != nil {
			return nil, err
		}
		switch {
		case failed != nil && j.stage.piled:
			return nil, r.giveUp(ctx, j, steps[i+1:], fmt.Errorf("not run, because %s failed: %w", step.id, failed))
		case attempt != nil && !attempt.Valid && !j.stage.piled:
			return steps[i+1:], nil
		}
	}
	return nil, nil
}

// giveUp records steps that cannot run.
func (r *runner) giveUp(ctx context.Context, j job, steps []step, why error) error {
	for _, step := range steps {
		if err := r.record(ctx, j, step, &result{Setup: j.stage.setup, Step: step.id, Failures: []string{r.oneLine(why)}}); err != nil {
			return err
		}
	}
	return nil
}

// record puts an attempt into the report, and saves that. An interruption is not the system's failure.
func (r *runner) record(ctx context.Context, j job, s step, attempt *result) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if attempt == nil {
		return nil
	}
	for _, row := range attempt.Rows {
		r.log("  %s: %s", row.What, numbers(row.Values))
	}
	for _, failure := range attempt.Failures {
		r.log("  %s WENT WRONG: %s", s.id, failure)
		if j.subject.Name == carillonName {
			r.failed = append(r.failed, fmt.Errorf("%s, %s, %s: %s", carillonName, j.stage.setup, s.id, failure))
		}
	}
	if !j.has(s) {
		return r.keepFailures(j, attempt)
	}
	attempt.Later = r.later
	r.report.seriesOf(j.subject.Name).put(attempt)
	return r.save(r.report)
}

// keepFailures records what went wrong with a step that only prepared for others. Its figures from before stand.
func (r *runner) keepFailures(j job, attempt *result) error {
	for _, failure := range attempt.Failures {
		r.report.note(fmt.Sprintf("%s, %s failed when it ran again for other steps: %s.", j.subject.Name, attempt.Step, failure))
	}
	return r.save(r.report)
}

// attempt runs a step once, and returns its error too. The result is nil if the step does not apply to the system.
func (d *driver) attempt(ctx context.Context, s step) (*result, error) {
	r := &result{Setup: d.stage.setup, Step: s.id}
	d.note = func(format string, args ...any) { r.Notes = append(r.Notes, fmt.Sprintf(format, args...)) }
	d.doubts = nil
	rows, err := s.run(d, ctx)
	wrong := errors.Join(append(d.doubts, err)...)
	if wrong != nil {
		r.Failures = []string{d.oneLine(wrong)}
	} else if len(rows) == 0 {
		return nil, nil
	}
	r.Valid = wrong == nil
	if err == nil { // otherwise a value may not even be a number
		r.Rows = aimsOf(d.stage.setup, rows)
	}
	return r, err
}

// oneLine is the text of an error for a report, which is read on other machines.
func (o *Options) oneLine(err error) string {
	return strings.NewReplacer("\n", "; ", o.dir+string(os.PathSeparator), "").Replace(err.Error())
}

// aimsOf gives rows the aims of a setup.
func aimsOf(s setup, rows []Row) []Row {
	for i, row := range rows {
		switch {
		case s == realistic:
			rows[i].Aim = ""
		case s == slowDisk && row.Aim != "":
			rows[i].Aim = slowDiskAims[row.Target]
		}
	}
	return rows
}

// stageDir makes a directory for the servers of a stage.
func (o *Options) stageDir() (string, error) {
	dir, err := os.MkdirTemp(o.dir, "")
	if err != nil {
		return "", err
	}
	return dir, os.Chmod(dir, 0o755) // some servers run as another user
}

// start starts a system, and waits until all its servers take part.
func (o *Options) start(ctx context.Context, s System, stage stage, dir string) (*driver, error) {
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	if err := s.Start(ctx, dir); err != nil {
		return nil, fmt.Errorf("start: %w", err)
	}
	if r, ok := s.(Replicated); ok {
		if _, err := r.Leader(ctx); err != nil {
			return nil, fmt.Errorf("start: %w", err)
		}
	}
	return &driver{System: s, Options: o, stage: stage}, nil
}
