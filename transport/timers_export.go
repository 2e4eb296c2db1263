package transport

import (
	"cmp"
	"context"
	"fmt"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/convert"
)

// An export is a list that reads one shard after the other, each in the order that is fastest for it. A shard that a
// split adds has a higher number than any other, so the timers that it has taken over are read at the end.

const (
	// exportPageBytes ends a page of an export, with the timer that reaches it. A shard cannot take part of a page back,
	// so it leaves room for the largest timer within maxMessageBytes.
	exportPageBytes = 384 << 10
	// exportPageShards is how many shards one page reads at most. It bounds the time of a call.
	exportPageShards = 16
)

// export returns a page of an export.
func (t *timerService) export(ctx context.Context, r *carillonv1.ListRequest) (*carillonv1.ListResponse, error) {
	if r.Cursor != "" {
		at, err := convert.ParseExportCursor(r)
		if err != nil {
			return nil, err
		}
		return t.exportFrom(ctx, r, at)
	}
	parts := int(r.Parts)
	if carillonv1.HasHashTag(r.Prefix) {
		parts = 1
	}
	starts := convert.ExportStarts(parts, t.server.backend.Shards())
	resp, err := t.exportFrom(ctx, r, starts[0])
	if err != nil {
		return nil, err
	}
	for _, start := range starts[1:] {
		resp.PartCursors = append(resp.PartCursors, convert.ExportCursor(r, start))
	}
	return resp, nil
}

// exportFrom returns the page that begins at a position.
func (t *timerService) exportFrom(
	ctx context.Context, r *carillonv1.ListRequest, at convert.ExportPosition,
) (*carillonv1.ListResponse, error) {
	query := raftfsm.ListQuery{
		Namespace: convert.Namespace(r.Namespace),
		Prefix:    r.Prefix,
		Limit:     cmp.Or(int(r.Limit), defaultPageItems),
		Bytes:     exportPageBytes,
		Export:    true,
	}
	resp := &carillonv1.ListResponse{}
	for shards := range exportPageShards {
		page, done, err := t.exportShard(ctx, query, &at)
		if err != nil && shards == 0 {
			return nil, err
		}
		if err != nil {
			break // the next call meets it again, and what has been read is not lost
		}
		for _, status := range page.Timers {
			timer := t.timerStatus(ctx, status)
			resp.Timers = append(resp.Timers, timer)
			query.Limit--
			query.Bytes -= timer.SizeVT()
		}
		if done {
			return resp, nil
		}
		if page.More || query.Limit <= 0 || query.Bytes <= 0 {
			break
		}
	}
	resp.NextCursor = convert.ExportCursor(r, at)
	resp.NextShard = int32(at.Shard)
	return resp, nil
}

// exportShard reads a page of the shard at a position, and moves the position behind it. done says that the part has
// ended.
func (t *timerService) exportShard(
	ctx context.Context, query raftfsm.ListQuery, at *convert.ExportPosition,
) (page raftfsm.ListPage, done bool, err error) {
	backend := t.server.backend
	onOneShard := carillonv1.HasHashTag(query.Prefix)
	if onOneShard {
		at.Shard = backend.ShardOf(query.Namespace, query.Prefix)
	}
	if err := t.learnOfShard(ctx, query.Namespace, at.Shard); err != nil {
		return page, false, err
	}
	query.View = at.View
	query.After = at.After
	page, err = backend.ListShard(ctx, at.Shard, query)
	if err != nil {
		return page, false, err
	}

	at.Shards = max(at.Shards, backend.Shards()) // the shard may have told of a split
	if onOneShard && at.Shard != backend.ShardOf(query.Namespace, query.Prefix) {
		at.View, at.After = "", ""
		return page, false, nil
	}
	if page.More {
		at.View, at.After = page.View, page.Last
		return page, false, nil
	}
	return page, onOneShard || !at.NextShard(), nil
}

// learnOfShard makes sure that this node knows the shard of a cursor, which another node may have heard of first. A list
// asks all shards, and they tell of their splits.
func (t *timerService) learnOfShard(ctx context.Context, namespace string, number int) error {
	backend := t.server.backend
	if number < backend.Shards() {
		return nil
	}
	if _, err := backend.List(ctx, raftfsm.ListQuery{Namespace: namespace, Limit: 1}); err != nil {
		return err
	}
	if number >= backend.Shards() {
		return apierr.Invalid("cursor", fmt.Sprintf("(of shard %d)", number), "next_cursor of an export of this cluster")
	}
	return nil
}

func (t *timerService) level() uint32 {
	if level := t.server.config.Level; level != nil {
		return level()
	}
	return raftfsm.NewestLevel
}
