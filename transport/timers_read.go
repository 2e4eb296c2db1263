package transport

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/auth"
	"github.com/carillon-timers/carillon/transport/convert"
)

func (t *timerService) Get(ctx context.Context, r *carillonv1.GetRequest) (*carillonv1.GetResponse, error) {
	status, err := t.server.backend.Get(ctx, convert.Namespace(r.Namespace), r.Id)
	if err != nil {
		return nil, err
	}
	return &carillonv1.GetResponse{Timer: t.timerStatus(ctx, status)}, nil
}

// timerStatus returns a timer as the caller may see it, with its shard and with its due time in its own zone.
func (t *timerService) timerStatus(ctx context.Context, s raftfsm.Status) *carillonv1.TimerStatus {
	shard := t.server.backend.ShardOf(s.Record.Namespace, s.Record.ID)
	status := convert.TimerStatusFor(t.server.maySchedule(ctx), s, shard)
	if zone := convert.ZoneOf(status.Timer, t.server.config.Zones); zone != nil {
		status.LocalDue = zone.Show(s.Record.Due)
	}
	return status
}

func (t *timerService) Explain(ctx context.Context, r *carillonv1.ExplainRequest) (*carillonv1.ExplainResponse, error) {
	status, err := t.server.backend.Get(ctx, convert.Namespace(r.Namespace), r.Id)
	if err != nil {
		return nil, err
	}
	env := t.server.Env().In(r.Namespace)
	now := env.Now.UnixMilli()
	if env.TestClock != nil {
		status = convert.InTestTime(status, now)
	}
	queueLimits := ""
	if describe := t.server.config.QueueLimits; describe != nil {
		queueLimits = describe(status.Record.Namespace, status.Record.Queue)
	}
	return &carillonv1.ExplainResponse{Timer: t.timerStatus(ctx, status), Events: convert.Events(status, now, queueLimits)}, nil
}

func (t *timerService) ListRuns(ctx context.Context, r *carillonv1.ListRunsRequest) (*carillonv1.ListRunsResponse, error) {
	status, err := t.server.backend.Get(ctx, convert.Namespace(r.Namespace), r.Id)
	if err != nil {
		return nil, err
	}
	env := t.server.Env().In(r.Namespace)
	now := env.Now.UnixMilli()
	separate, err := t.separateRuns(ctx, status)
	if err != nil {
		return nil, err
	}
	if env.TestClock != nil {
		status = convert.InTestTime(status, now)
		for i, run := range separate {
			separate[i] = convert.InTestTime(run, now)
		}
	}
	return &carillonv1.ListRunsResponse{Runs: convert.Runs(status, separate, now), Timer: t.timerStatus(ctx, status)}, nil
}

// separateRuns returns the oldest pending runs that a recurring timer has made timers of their own.
func (t *timerService) separateRuns(ctx context.Context, parent raftfsm.Status) ([]raftfsm.Status, error) {
	prefix, ok := raftfsm.RunIDPrefix(parent.Record.ID)
	if !ok || parent.Fired == 0 {
		return nil, nil
	}
	query := raftfsm.ListQuery{Namespace: parent.Record.Namespace, Prefix: prefix, Limit: raftfsm.MaxKeepRuns}
	page, err := t.server.backend.List(ctx, query)
	return slices.DeleteFunc(page.Timers, func(s raftfsm.Status) bool {
		if of := cmp.Or(s.Record.Extra.GetRunOf().GetId(), s.Record.KeptEvent().GetId()); of != "" {
			return of != parent.Record.ID // the runs of a and {a} have one prefix
		}
		return strings.Trim(strings.TrimPrefix(s.Record.ID, prefix), "0123456789") != "" // such as the notice of a run
	}), err
}

func (t *timerService) List(ctx context.Context, r *carillonv1.ListRequest) (*carillonv1.ListResponse, error) {
	isExport, err := convert.IsExport(r, t.level())
	if err != nil {
		return nil, err
	}
	if isExport {
		return t.export(ctx, r)
	}
	query, err := t.listQuery(ctx, r)
	if err != nil {
		return nil, err
	}
	page, err := t.server.backend.List(ctx, query)
	if err != nil {
		return nil, err
	}
	if query.ByTime != nil {
		timers, cursor := pageByTime(ctx, page, convert.ListChecksum(r), t.timerStatus)
		return &carillonv1.ListResponse{Timers: timers, NextCursor: cursor, Total: page.Count}, nil
	}
	resp := &carillonv1.ListResponse{}
	size := 0
	for _, status := range page.Timers {
		timer := t.timerStatus(ctx, status)
		size += timer.SizeVT()
		if n := len(resp.Timers); n > 0 && (size > maxMessageBytes || n == query.Limit) {
			resp.NextCursor = convert.Cursor(resp.Timers[n-1].Timer.Id, convert.ListChecksum(r))
			return resp, nil
		}
		resp.Timers = append(resp.Timers, timer)
	}
	if page.More {
		resp.NextCursor = convert.Cursor(page.Last, convert.ListChecksum(r))
	}
	return resp, nil
}

func (t *timerService) listQuery(ctx context.Context, r *carillonv1.ListRequest) (raftfsm.ListQuery, error) {
	if err := convert.CheckList(r); err != nil {
		return raftfsm.ListQuery{}, err
	}
	filter, err := convert.Filter(r.Filter)
	if err != nil {
		return raftfsm.ListQuery{}, err
	}
	query := raftfsm.ListQuery{
		Namespace: convert.Namespace(r.Namespace),
		Prefix:    r.Prefix,
		Limit:     cmp.Or(int(r.Limit), defaultPageItems),
		Filter:    filter,
	}
	if r.Sort == carillonv1.Sort_SORT_DUE {
		query.ByTime = &logv1.ByTime{}
		query.ByTime.After, err = convert.ParseTimeCursor(r.Cursor, convert.ListChecksum(r))
		return query, err
	}
	query.After, err = convert.ListPosition(r, func(id string) error {
		_, err := t.server.backend.Get(ctx, query.Namespace, id)
		return err
	})
	return query, err
}

func (t *timerService) ListFinished(
	ctx context.Context, r *carillonv1.ListFinishedRequest,
) (*carillonv1.ListFinishedResponse, error) {
	filter, err := convert.FinishedFilter(r)
	if err != nil {
		return nil, err
	}
	namespace := convert.Namespace(r.Namespace)
	checksum := convert.QueryChecksum("finished", namespace, r.Prefix, r.Search, r.Queue, fmt.Sprint(filter.States))
	after, err := convert.ParseTimeCursor(r.Cursor, checksum)
	if err != nil {
		return nil, err
	}
	page, err := t.server.backend.List(ctx, raftfsm.ListQuery{
		Namespace: namespace,
		Prefix:    r.Prefix,
		Limit:     cmp.Or(int(r.Limit), defaultPageItems),
		Filter:    filter,
		Finished:  true,
		ByTime:    &logv1.ByTime{After: after},
	})
	if err != nil {
		return nil, err
	}
	resp := &carillonv1.ListFinishedResponse{Total: page.Count}
	resp.Timers, resp.NextCursor = pageByTime(ctx, page, checksum, t.timerStatus)
	if retention := t.server.config.Retention; retention != nil && retention(namespace) > 0 {
		resp.Retention = convert.Duration(retention(namespace))
	}
	resp.Warnings = convert.FinishedWarnings(r, resp.Retention != nil, t.server.Env().In(r.Namespace).Now)
	return resp, nil
}

// pageByTime converts as many timers of a list by time as fit into a response, and returns the cursor behind them.
func pageByTime[T interface{ SizeVT() int }](
	ctx context.Context, page raftfsm.ListPage, checksum string, show func(context.Context, raftfsm.Status) T,
) (items []T, cursor string) {
	size := 0
	for i, status := range page.Timers {
		item := show(ctx, status)
		size += item.SizeVT()
		if i > 0 && size > maxMessageBytes {
			return items, convert.TimeCursor(page.Timers[i-1].Position(), checksum)
		}
		items = append(items, item)
	}
	return items, convert.TimeCursor(page.End, checksum)
}

// Count may have to scan all timers, and does so for as long as the call may last.
func (t *timerService) Count(ctx context.Context, r *carillonv1.CountRequest) (*carillonv1.CountResponse, error) {
	filter, err := convert.Filter(r.Filter)
	if err != nil {
		return nil, err
	}
	query := raftfsm.ListQuery{Namespace: convert.Namespace(r.Namespace), Prefix: r.Prefix, Filter: filter, Count: true}
	count, err := t.server.backend.Count(ctx, query)
	if err != nil {
		return nil, err
	}
	return &carillonv1.CountResponse{Count: count}, nil
}

// Preview is open to any token, unless it could reveal the calendars of a namespace.
func (t *timerService) Preview(ctx context.Context, r *carillonv1.PreviewRequest) (*carillonv1.PreviewResponse, error) {
	if grant := auth.GrantOf(ctx); grant != nil && r.Repeat.GetExcept() != "" {
		if err := grant.CoversSome(convert.Namespace(r.Namespace)); err != nil {
			return nil, err
		}
	}
	return convert.Preview(r, t.server.Env().In(r.Namespace))
}
