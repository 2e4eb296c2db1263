package model

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// export is one that is under way while something happens to the cluster.
type export struct {
	cluster *cluster
	request *carillonv1.ListRequest
	// before is a list from before the export began, and exported what the export has given so far.
	before, exported map[string]*carillonv1.TimerStatus
	// cursors are where its parts go on.
	cursors []string
}

// beginExport reads the first page of an export, which is so small that a shard has to keep its place.
func (r *run) beginExport(ctx context.Context, t *tenant) (*export, error) {
	before, err := r.list(ctx, t, nil)
	if err != nil {
		return nil, err
	}
	e := &export{
		cluster:  r.cluster,
		request:  &carillonv1.ListRequest{Namespace: t.namespace, Export: true, Parts: 2, Limit: 2},
		before:   before,
		exported: map[string]*carillonv1.TimerStatus{},
		cursors:  []string{""},
	}
	return e, e.readPage(ctx, r)
}

// readPage reads a page of the part whose turn it is.
func (e *export) readPage(ctx context.Context, r *run) error {
	e.request.Cursor = e.cursors[0]
	page, _, err := ask(ctx, r, carillonv1.TimersClient.List, e.request)
	if err != nil {
		return fmt.Errorf("export: %w", err)
	}
	for _, status := range page.Timers {
		e.exported[status.Timer.Id] = status
	}
	e.cursors = append(e.cursors[1:], page.PartCursors...)
	if page.NextCursor != "" {
		e.cursors = append(e.cursors, page.NextCursor)
	}
	return nil
}

// finish reads the rest. Each timer that has not changed since the export began must be in it.
func (e *export) finish(ctx context.Context, r *run, t *tenant) error {
	if e.cluster != r.cluster || e.request.Namespace != t.namespace { // after a restore or an import
		return nil
	}
	for len(e.cursors) > 0 {
		if err := e.readPage(ctx, r); err != nil {
			return err
		}
	}
	after, err := r.list(ctx, t, nil)
	if err != nil {
		return err
	}
	for id, was := range e.before {
		unchanged := after[id].GetRevision() == was.Revision && proto.Equal(after[id].GetTimer(), was.Timer)
		if unchanged && !proto.Equal(e.exported[id].GetTimer(), was.Timer) {
			return fmt.Errorf("%s is %s throughout an export, which has %s", id, compact(was), describe(e.exported[id]))
		}
	}
	return nil
}
