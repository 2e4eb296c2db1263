package router

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// countingShard lists a real table, and counts the timers that it has read.
type countingShard struct {
	fakeShard
	table *raftfsm.FSM
	read  *atomic.Int64
}

func (c *countingShard) List(_ context.Context, q raftfsm.ListQuery) (raftfsm.ListPage, error) {
	page := c.table.List(q)
	c.read.Add(int64(len(page.Timers)))
	return page, nil
}

// A page that was full by bytes was thrown away and asked for again, with a megabyte of every shard: an export read each
// large timer more than ten times.
func TestListReadsInProportionToItsBytes(t *testing.T) {
	t.Parallel()
	const shards = 16
	for payload, timers := range map[int]int{100: 4000, 2 << 10: 4000, 64 << 10: 400} {
		synctest.Test(t, func(t *testing.T) {
			var read atomic.Int64
			local := make([]*countingShard, shards)
			for s := range local {
				local[s] = &countingShard{table: raftfsm.New(raftfsm.Options{}), read: &read}
			}
			for i := range timers {
				timer := &logv1.Schedule{Namespace: "default", Id: fmt.Sprint("t", i), Queue: "q", DueMs: 1}
				timer.Payload = make([]byte, payload)
				entry := &logv1.Entry{Epoch: 1, Commands: []*raftfsm.Command{{Kind: &logv1.Command_Schedule{Schedule: timer}}}}
				table := local[metadata.Layout{Initial: shards, Count: shards}.ShardOf("default", timer.Id)].table
				if _, err := table.Apply(uint64(i+1), raftfsm.EncodeEntry(entry, nil)); err != nil {
					t.Fatal(err)
				}
			}
			r := routerOver(local...)
			listed := 0
			for page := (raftfsm.ListPage{More: true}); page.More; listed += len(page.Timers) {
				var err error
				page, err = r.List(t.Context(), raftfsm.ListQuery{After: page.Last})
				if err != nil {
					t.Fatal(err)
				}
			}
			if listed != timers || read.Load() > int64(4*timers) {
				t.Errorf("payloads of %d bytes: %d of %d timers are listed, for which %d were read",
					payload, listed, timers, read.Load())
			}
		})
	}
}
