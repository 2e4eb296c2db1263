package client

import (
	"context"
	"errors"
	"strings"
	"sync"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// exportParts is how many parts of an export are read at a time. While one waits for its page, others use theirs.
const exportParts = 4

// Export passes all unfinished timers whose ID has a prefix to use, a page at a time and in no order. Several calls of use
// run at once. Unlike List, it does not slow down while timers fire, so it delays them about as much as a backup
// does.
//
// A timer that exists throughout is never left out. A timer may come more than once, as after a failover or a split, or if
// use takes more than 15 seconds. The first error of use ends the export. The other errors are those of ListPage.
func (c *Client) Export(ctx context.Context, prefix string, use func([]TimerStatus) error) error {
	if err := checkText("prefix", prefix, 0, maxIDBytes); err != nil {
		return wrap("export", "", err)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	e := &export{client: c, prefix: prefix, use: use, fail: cancel}
	e.readPart(ctx, "")
	e.parts.Wait()
	return context.Cause(ctx)
}

// export is one that is under way. Its fields are set before sharing.
type export struct {
	client *Client
	prefix string
	use    func([]TimerStatus) error
	fail   context.CancelCauseFunc
	parts  sync.WaitGroup
}

// readPart reads from a cursor to the end of its part. The first page of all names the other parts.
func (e *export) readPart(ctx context.Context, cursor string) {
	request := &carillonv1.ListRequest{
		Namespace: e.client.cfg.Namespace,
		Prefix:    e.prefix,
		Limit:     maxBatchItems,
		Cursor:    cursor,
		Export:    true,
		Parts:     exportParts,
	}
	shard := anyNode
	for more := true; more; more = request.Cursor != "" {
		pb, err := e.readPage(ctx, request, shard)
		for _, other := range pb.GetPartCursors() {
			e.parts.Go(func() { e.readPart(ctx, other) })
		}
		if len(pb.GetTimers()) > 0 {
			err = e.use(each(pb.Timers, statusOf))
		}
		if err != nil {
			e.fail(err)
			return
		}
		request.Cursor = pb.NextCursor
		shard = int(pb.NextShard)
	}
}

// readPage asks the leader of a shard. A node of an earlier version refuses the fields of an export. While there is such a
// node, the others answer with a list by ID, so the request goes on as one.
func (e *export) readPage(ctx context.Context, request *carillonv1.ListRequest, shard int) (*carillonv1.ListResponse, error) {
	pb, err := callUnary(ctx, e.client, "export", &op{ofShard: true, shard: shard}, (*endpoint).List, request, nil)
	refused, ok := errors.AsType[*InvalidError](err)
	if ok && request.Export && strings.HasPrefix(refused.Value, "unknown field") {
		request.Export, request.Parts = false, 0
		return e.readPage(ctx, request, anyNode)
	}
	return pb, err
}
