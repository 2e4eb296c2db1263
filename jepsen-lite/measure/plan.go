package measure

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// step is one load, with the rows that it yields. It is the unit that is selected, repeated and marked.
type step struct {
	id   string // a target, with a letter if the target has several steps: T4a
	also string // another target that the step measures
	run  stepFunc
	// needs reports whether a system can take the step; nil means that each can.
	needs func(System) bool
}

func failsOver(s System) bool {
	_, ok := s.(Replicated)
	return ok
}

func isCarillon(s System) bool {
	_, ok := s.(*carillon)
	return ok
}

type stepFunc func(*driver, context.Context) ([]Row, error)

// stage is steps that run one after the other, on fresh servers.
type stage struct {
	setup setup
	steps []step
	// piled is true if the other steps need the timers that the first one leaves.
	piled bool
	// onRequest leaves the stage out unless -only names one of its steps.
	onRequest bool

	// What follows concerns only Carillon.
	carillonOnly bool
	shards       int // 0: those of -shards
	flags        []string
}

// The steps that run in several setups.
var (
	stepT4a  = step{id: "T4a", run: rate("T4", "Schedules per second, 1 caller", "1.5x NATS and PostgreSQL", 1, 1)}
	stepT4b  = step{id: "T4b", run: rate("T4", "Schedules per second, 8 callers", "1.5x NATS and PostgreSQL", 8, 1)}
	stepT5   = step{id: "T5", run: rate("T5", "Schedules per second, 64 callers", "3x NATS", 64, 1)}
	stepT6   = step{id: "T6", run: rate("T6", "Schedules per second, 512 callers", "4x NATS", 512, 1)}
	stepT7   = step{id: "T7", run: rate("T7", "Schedules per second, 8 callers with batches of 500", aimT7, 8, 500)}
	stepT8   = step{id: "T8", run: (*driver).life}
	stepT9   = step{id: "T9", also: "T2", run: (*driver).fires}
	stepT19a = step{id: "T19a", run: steady(1000, "0.6")}
)

const aimT7 = "6x NATS, 1.5x PostgreSQL"

// slowDiskAims take the place of the aims that the steps name, which are for the plain setup.
var slowDiskAims = map[string]string{
	"T4": "0.9x Redis",
	"T5": "2x NATS",
	"T6": "4x NATS",
	"T7": "1.5x PostgreSQL",
	"T8": "2x PostgreSQL",
	"T9": "as on a fast disk",
}

// plan is all stages in their order. In a stage, the loads that leave timers behind come last.
var plan = []stage{
	{setup: plain, steps: []step{
		{id: "T1a", run: rest("0.03")}, stepT9, {id: "T10", run: (*driver).burst}, stepT19a, {id: "T19b", run: steady(5000, "")}, stepT8,
		{id: "T3", run: (*driver).pace}, stepT4a, stepT4b, stepT5, stepT6, stepT7,
	}},
	{setup: slowDisk, steps: []step{stepT9, stepT19a, stepT8, stepT4a, stepT4b, stepT5, stepT6, stepT7}},
	{setup: realistic, steps: []step{stepT19a, stepT8, stepT5, stepT7}},
	{setup: plain, steps: []step{
		{id: "T11a", run: strike("is killed", "25", kill), needs: failsOver},
		{id: "T11b", run: strike("freezes", "250", freeze), needs: failsOver},
		{id: "T11c", run: strike("stops gracefully", "5", stopAndStart), needs: failsOver},
	}},
	{setup: plain, piled: true, steps: []step{
		{id: "T12", run: (*driver).pile},
		{id: "T15", run: (*driver).firesOfMany},
		{id: "T13", run: (*driver).restart},
		{id: "T14", run: (*driver).rebuild, needs: isCarillon},
	}},

	webhookStage("T20a", defaultCap, posts(0, "10,000")),
	webhookStage("T20b", defaultCap, posts(slowAnswer, "")),
	webhookStage("T20c", defaultCap, (*driver).fastPath),
	webhookStage("T20d", autoCap, posts(0, "10,000")),
	webhookStage("T20e", autoCap, posts(slowAnswer, "2,000")),
	webhookStage("T20f", autoCap, (*driver).fastPath),

	{setup: plain, carillonOnly: true, shards: 256, steps: []step{{id: "T1b", run: rest("0.1")}}},
	{setup: plain, carillonOnly: true, onRequest: true, shards: 3, steps: []step{{id: "T1c", run: rest("")}}},
	{setup: plain, carillonOnly: true, onRequest: true, shards: 64, steps: []step{{id: "T1d", run: rest("")}}},
	{setup: plain, carillonOnly: true, onRequest: true, steps: []step{{id: "T16", run: (*driver).touches}}},
	{setup: plain, carillonOnly: true, onRequest: true, steps: []step{{id: "T17", run: (*driver).neighbours}}},
	{setup: plain, carillonOnly: true, onRequest: true, steps: []step{{id: "T21", run: (*driver).reads}}},
}

// target is the step's ID without its letter.
func (s step) target() string { return strings.TrimRight(s.id, "abcdefghijklmnopqrstuvwxyz") }

func (s step) is(name string) bool { return name == s.id || name == s.target() || name == s.also }

// with is the stage with those of its steps that are wanted, and what they need.
func (s stage) with(wanted func(step) bool) stage {
	all := s.steps
	s.steps = nil
	for i, step := range all {
		if wanted(step) || i == 0 && s.piled && slices.ContainsFunc(all, wanted) {
			s.steps = append(s.steps, step)
		}
	}
	return s
}

// names reports whether -only names a step.
func (o *Options) names(s step) bool {
	return o.only != "" && slices.ContainsFunc(strings.Split(o.only, ","), s.is)
}

// choose returns what -setups and -only ask for of the stages.
func (o *Options) choose(stages []stage) (chosen []stage, err error) {
	var names []string
	if o.only != "" {
		names = strings.Split(o.only, ",")
	}
	for _, s := range stages {
		s = s.with(func(step step) bool { return o.only == "" && !s.onRequest || o.names(step) })
		if len(s.steps) > 0 && slices.Contains(o.setups, s.setup) {
			chosen = append(chosen, s)
		}
	}
	for _, name := range names {
		has := func(s stage) bool { return slices.ContainsFunc(s.steps, func(step step) bool { return step.is(name) }) }
		if name == "" || !slices.ContainsFunc(chosen, has) {
			return nil, fmt.Errorf("invalid -only %q: expected a target or a step of the setups %v, such as T5 or T19a", name, o.setups)
		}
	}
	return chosen, nil
}
