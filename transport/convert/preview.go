package convert

import (
	"cmp"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/recur"
)

const (
	defaultPreviewItems = 10
	maxPreviewItems     = 1000
)

// Preview lists the next due times of a recurring rule. It needs no shard: the result depends only on the request, the
// time zones and the calendars.
func Preview(r *carillonv1.PreviewRequest, env Env) (*carillonv1.PreviewResponse, error) {
	p, err := parsePreview(r, env)
	if err != nil {
		return nil, err
	}
	rule := p.series.Rule
	resp := &carillonv1.PreviewResponse{
		Zone:        rule.Zone().Name(),
		ZoneVersion: env.Zones.Release(),
		Warnings:    recurrenceWarnings(r.Repeat, Namespace(r.Namespace), env),
		Description: rule.Describe(),
		Cron:        p.stored.Cron,
		End:         r.Repeat.End,
	}
	due, hasNext := p.series.Next(p.fromMs)
	for hasNext && len(resp.Times) < p.count {
		item := previewTime(rule, due)
		if p.stored.FixedDelay && len(resp.Times) == 0 {
			item.Notes = append(item.Notes, "as if each delivery were acked at once: a fixed delay counts from the ack")
		}
		resp.Times = append(resp.Times, item)
		due, hasNext = p.series.Next(due)
	}
	resp.More = hasNext && !p.reachesMaxCount
	return resp, nil
}

func previewTime(rule *recur.Rule, due int64) *carillonv1.PreviewTime {
	local := rule.Local(due)
	item := &carillonv1.PreviewTime{
		Due:      Timestamp(due),
		Local:    local.Time,
		ZoneName: local.Zone,
		Weekday:  local.Weekday.String(),
	}
	if local.Note != "" {
		item.Notes = append(item.Notes, local.Note)
	}
	return item
}

// preview is a checked PreviewRequest.
type preview struct {
	recurrence
	fromMs int64
	count  int
	// reachesMaxCount is true if the rule ends after count due times.
	reachesMaxCount bool
}

func parsePreview(r *carillonv1.PreviewRequest, env Env) (preview, error) {
	if r.Repeat == nil {
		return preview{}, errUnset("repeat", "must be set")
	}
	rec, err := parseRecurrence(r.Repeat, Namespace(r.Namespace), env)
	if err != nil {
		return preview{}, err
	}
	p := preview{recurrence: rec, fromMs: env.Now.UnixMilli(), count: cmp.Or(int(r.Count), defaultPreviewItems)}
	var first firstError
	if r.From != nil {
		p.fromMs = first.millis(floorMillis("from", r.From))
	}
	first.check(CheckUpTo("count", r.Count, maxPreviewItems))
	if first.err != nil {
		return preview{}, first.err
	}
	if maxCount := r.Repeat.MaxCount; maxCount > 0 && maxCount <= int64(p.count) {
		p.count = int(maxCount)
		p.reachesMaxCount = true
	}
	if r.Repeat.Start == nil && p.stored.Cron == "" {
		p.series.Start = p.fromMs // so that the first due time is one period later
	}
	p.series.End = min(p.series.End, max(p.fromMs, p.series.Start)+raftfsm.MaxAheadMillis)
	return p, nil
}
