package shard

import (
	"errors"
	"log/slog"
	"strings"
	"sync"
	"time"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/recur"
)

// rules computes the due times of recurring timers for the table (raftfsm.Rules), over package recur. The table asks while
// it holds its lock: one question costs about 50 ns if the due time that has come is the only one, and some 0.1 ms to
// find the newest 100 of a long outage.
type rules struct {
	log      *slog.Logger                            // set before sharing
	zones    *recur.Zones                            // set before sharing
	calendar func(namespace, name string) recur.Days // set before sharing; may be nil
	// calendarsLoaded is that of Deps; may be nil. Set before sharing.
	calendarsLoaded func() bool

	mu sync.Mutex
	// parsed are the cron rules that were read; once there are too many they are parsed anew. Guarded by mu.
	parsed map[ruleText]parsed
}

type ruleText struct {
	cron, period, zone, except string
	every                      int64
	starStep                   bool
}

// parsed has no rule if the text is none.
type parsed struct {
	rule      *recur.Rule
	except    recur.Days
	calendars []string
}

// rulesKept bounds the parsed rules, of some 200 bytes each.
const rulesKept = 8192

func newRules(log *slog.Logger, zones *recur.Zones, calendar func(namespace, name string) recur.Days) *rules {
	return &rules{log: log, zones: zones, calendar: calendar, parsed: make(map[ruleText]parsed)}
}

// Next implements raftfsm.Rules. A fixed delay counts from the instant, if it is not before the start.
func (c *rules) Next(r *logv1.Repeat, after int64) (int64, bool) {
	s, ok := c.series(r)
	switch {
	case !ok:
		return 0, false
	case r.FixedDelay && after >= s.Start:
		s.Start = min(after, recur.MaxMillis-r.EveryMs)
	}
	return s.Next(after)
}

// Turn implements raftfsm.Rules.
func (c *rules) Turn(r *logv1.Repeat, now int64) raftfsm.Turn {
	s, ok := c.series(r)
	if !ok {
		return raftfsm.Turn{Ended: true}
	}
	if r.FixedDelay && r.TickMs <= now {
		// Nothing is due between, since the next due time counts from the answer to this one.
		turn := raftfsm.Turn{}
		if limit := latenessOf(r); limit <= 0 || now-r.TickMs <= limit {
			turn.Fire = []int64{r.TickMs}
		}
		turn.Next, ok = c.Next(r, now)
		turn.Ended = !ok
		return turn
	}
	policy := recur.Policy{Max: 1, MaxLateMillis: latenessOf(r)}
	if r.Misfire == misfireAll {
		policy.Max = int(r.MaxCatchUp)
	}
	return raftfsm.Turn(s.CatchUp(policy, recur.Armed{Due: r.TickMs, Now: now}))
}

// Count implements raftfsm.Rules.
func (c *rules) Count(r *logv1.Repeat, due, to int64) int64 {
	s, ok := c.series(r)
	if !ok || to < due {
		return 0
	}
	return s.Count(recur.Armed{Due: due, Now: to})
}

// Instant implements raftfsm.Rules. In a zone that this binary does not know the timer stays where it is.
func (c *rules) Instant(l *logv1.Local) int64 {
	at, err := c.zones.In(l.Zone, time.UnixMilli(l.WallMs).UTC())
	if err != nil {
		return l.DueMs
	}
	return at.UnixMilli()
}

// Ready implements raftfsm.Rules.
func (c *rules) Ready(r *logv1.Repeat) bool {
	if c.calendarsLoaded == nil || c.calendarsLoaded() {
		return true
	}
	_, calendars, _ := recur.ParseExcept(r.Except) // it was read when the timer was accepted
	return len(calendars) == 0
}

// Anchor implements raftfsm.Rules.
func (c *rules) Anchor(r *logv1.Repeat, notAfter int64) int64 {
	s, ok := c.series(r)
	if !ok {
		return r.StartMs
	}
	if start := s.Anchor(notAfter); start != 0 {
		return start
	}
	return s.Anchor(-1) // a start of 0 means none
}

// Values of Repeat.misfire, as of carillon.v1.Misfire; what is none of them is ONE.
const (
	misfireNone = 2
	misfireAll  = 3
	// onTimeMillis is how late a due time may be taken up and still not be missed: no machine is on time to the
	// instant.
	onTimeMillis = 1000
)

// latenessOf is how late a due time may be taken up, in milliseconds; 0 means any lateness.
func latenessOf(r *logv1.Repeat) int64 {
	if r.MaxLateMs <= 0 && r.Misfire == misfireNone {
		return onTimeMillis
	}
	return r.MaxLateMs
}

// series is the recurring timer as recur knows it; false if there is no such rule.
func (c *rules) series(r *logv1.Repeat) (recur.Series, bool) {
	s := recur.Series{Start: r.StartMs, End: recur.MaxMillis}
	if r.HasEnd {
		s.End = r.EndMs
	}
	if r.EveryMs > 0 && r.Except == "" {
		rule, err := c.zones.Every(r.EveryMs, "")
		s.Rule = rule
		return s, err == nil
	}
	p := c.rule(ruleText{
		cron:     r.Cron,
		period:   r.Period,
		zone:     r.Zone,
		except:   r.Except,
		every:    r.EveryMs,
		starStep: r.CronStarStep,
	})
	s.Rule = p.rule.WithSkippedStart(r.SkippedStartMs)
	if p.except != nil {
		s.Except = []recur.Days{p.except}
	}
	for i := 0; i < len(p.calendars) && c.calendar != nil; i++ {
		s.Except = append(s.Except, c.calendar(r.Namespace, p.calendars[i]))
	}
	return s, s.Rule != nil
}

func (c *rules) rule(text ruleText) parsed {
	c.mu.Lock()
	defer c.mu.Unlock()
	rule, ok := c.parsed[text]
	if !ok {
		if len(c.parsed) >= rulesKept {
			clear(c.parsed)
		}
		// The texts may be those of a whole batch.
		text.cron, text.period = strings.Clone(text.cron), strings.Clone(text.period)
		text.zone, text.except = strings.Clone(text.zone), strings.Clone(text.except)
		rule.rule = c.parse(text)
		rule.except, rule.calendars, _ = recur.ParseExcept(text.except) // it was read when the timer was accepted
		c.parsed[text] = rule
	}
	return rule
}

// parse reads a rule. A time zone that this binary does not know was accepted by one with newer time zones: the timer
// goes on by UTC, until a newer binary leads, instead of ending.
func (c *rules) parse(text ruleText) *recur.Rule {
	in := func(zone string) (*recur.Rule, error) {
		switch {
		case text.every > 0:
			return c.zones.Every(text.every, zone)
		case text.period != "":
			return c.zones.Period(text.period, zone)
		}
		return c.zones.StoredCron(text.cron, zone, text.starStep)
	}
	rule, err := in(text.zone)
	var refused *recur.Error
	if errors.As(err, &refused) && refused.Field == "zone" {
		c.log.Error("recurring timer has an unknown time zone; using UTC until a newer version leads",
			"zone", text.zone, "release", c.zones.Release())
		rule, err = in("")
	}
	if err != nil {
		c.log.Error("failed to parse the cron expression of a recurring timer", "error", err)
		return nil
	}
	return rule
}
