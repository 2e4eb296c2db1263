package judge

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"time"
)

// electionsMax is how often a fault may make one shard elect another leader: a wrong guess may cost one election, as a death does.
const electionsMax = 1

// leadLine is what a node logs when it begins to lead a shard, stops leading it, or has transferred the leadership.
// Released binaries write the messages that begin with "group:".
var leadLine = regexp.MustCompile(`(?m)^time=(\S+) .*msg="(leadership (?:acquired|ended|transferred)|` +
	`group: (?:leads|leads no more|leadership handed over))" self=(\S+) shard=(\d+) epoch=(\d+)`)

// Leads reads from the nodes' logs who led which shard from when on.
func Leads(logs ...string) ([]Event, error) {
	type term struct {
		shard int
		epoch uint64
	}
	var leads []Event
	transferred, ended := map[term]bool{}, map[term]int64{}
	for _, text := range logs {
		for _, m := range leadLine.FindAllStringSubmatch(text, -1) {
			at, err := time.Parse(time.RFC3339, m[1])
			shard, err2 := strconv.Atoi(m[4])
			epoch, err3 := strconv.ParseUint(m[5], 10, 64)
			if err := errors.Join(err, err2, err3); err != nil {
				return nil, fmt.Errorf("read who led from %q: %w", m[0], err)
			}
			switch m[2] {
			case "leadership acquired", "group: leads":
				leads = append(leads, Event{Kind: Lead, Start: at.UnixNano(), End: at.UnixNano(), Worker: m[3], Shard: shard, Epoch: epoch})
			case "leadership ended", "group: leads no more":
				ended[term{shard, epoch}] = at.UnixNano()
			default:
				transferred[term{shard, epoch}] = true
			}
		}
	}
	if len(leads) == 0 {
		return nil, errors.New("the nodes' logs do not tell who led")
	}
	slices.SortFunc(leads, func(a, b Event) int { return cmp.Or(cmp.Compare(a.Shard, b.Shard), cmp.Compare(a.Epoch, b.Epoch)) })
	for i := 1; i < len(leads); i++ {
		l, before := &leads[i], leads[i-1]
		if before.Shard != l.Shard {
			continue
		}
		l.Skipped = int(l.Epoch-before.Epoch) - 1
		if t := (term{before.Shard, before.Epoch}); transferred[t] {
			l.Planned, l.Start = true, ended[t]
		}
	}
	return leads, nil
}

// judgeElections counts how often each fault made a shard elect another leader. A fault is not judged if the machine stood still before the
// next one: then elections have another reason.
func judgeElections(events []Event, r *Report) {
	var strikes, stalls []Event
	led := map[int][]Event{} // by shard
	for _, e := range events {
		switch e.Kind {
		case Strike:
			strikes = append(strikes, e)
		case Stall:
			stalls = append(stalls, e)
		case Lead:
			led[e.Shard] = append(led[e.Shard], e)
		}
	}
	r.Strikes = len(strikes)
	for i, s := range strikes {
		end := int64(math.MaxInt64)
		if i+1 < len(strikes) {
			end = strikes[i+1].Start
		}
		stalled := slices.ContainsFunc(stalls, func(e Event) bool { return e.End > s.Start && e.Start < end })
		if stalled {
			r.Stalled++
		}
		for _, shard := range slices.Sorted(maps.Keys(led)) {
			story := []Event{s}
			for _, l := range led[shard] {
				switch {
				case l.Start < s.Start || l.Start >= end:
				case l.Planned:
					r.Transfers = append(r.Transfers, time.Duration(l.End-l.Start))
				default:
					r.Elections = append(r.Elections, time.Duration(l.End-s.Start))
					r.InVain += l.Skipped
					story = append(story, l)
				}
			}
			elections := len(story) - 1
			r.MostElections = max(r.MostElections, elections)
			if elections > electionsMax && !stalled {
				r.Violations = append(r.Violations, Violation{"one election per fault", fmt.Sprintf("shard %d", shard),
					fmt.Sprintf("elected %d leaders, %d is allowed", elections, electionsMax), story})
			}
		}
	}
	slices.Sort(r.Elections)
	slices.Sort(r.Transfers)
}
