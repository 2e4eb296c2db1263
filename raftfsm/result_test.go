package raftfsm

import (
	"reflect"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"google.golang.org/protobuf/proto"
)

// Released nodes read every count from due_ms, and the state and the failed item from answer.
func TestResultsKeepTheirWireForm(t *testing.T) {
	t.Parallel()
	purge := &Command{Kind: &logv1.Command_Purge{Purge: &logv1.Purge{}}}
	load := &Command{Kind: &logv1.Command_Import{Import: &logv1.Import{}}}
	batch := &Command{Kind: &logv1.Command_Atomic{Atomic: &logv1.Atomic{}}}
	cases := map[string]struct {
		cmd    *Command
		result Result
		wire   *logv1.Result
	}{
		"due time": {cancel("a"), Result{Revision: 1, Due: 2, Answer: 3}, &logv1.Result{Revision: 1, DueMs: 2, Answer: 3}},
		"state": {
			cancel("a"),
			Result{Code: NotPending, State: Dead, Detail: "dead"},
			&logv1.Result{Code: 9, Answer: 6, Detail: "dead"},
		},
		"warning":     {cancel("a"), Result{Warning: WarnExcepted}, &logv1.Result{Warning: 3}},
		"shards":      {purge, Result{Code: Moved, Shards: 4}, &logv1.Result{Code: 10, DueMs: 4}},
		"retry after": {load, Result{Code: NoCapacity, RetryAfterMillis: 250}, &logv1.Result{Code: uint32(NoCapacity), DueMs: 250}},
		"timers":      {load, Result{ShardTimers: 7}, &logv1.Result{DueMs: 7}},
		"letters": {
			purge,
			Result{Count: 1, Answer: AnswerMore, Items: []Result{{Key: "k", Code: NotFound}, {Key: "l", Due: 5}}},
			&logv1.Result{DueMs: 1, Answer: 1, Items: []*logv1.Result{{Key: "k", Code: 1}, {Key: "l", DueMs: 5}}},
		},
		"failed item": {
			batch,
			Result{Code: NotPending, State: Expired, Detail: "expired", FailedItem: 2},
			&logv1.Result{Code: 9, Answer: 2, Detail: "expired"},
		},
	}
	for name, c := range cases {
		cmds := []*Command{c.cmd}
		list := ResultsToProto(cmds, []Result{c.result})
		if !proto.Equal(list.Results[0], c.wire) {
			t.Errorf("%s: sent as %v, want %v", name, list.Results[0], c.wire)
		}
		if got := ResultsFromProto(cmds, list)[0]; !reflect.DeepEqual(got, c.result) {
			t.Errorf("%s: read as %+v, want %+v", name, got, c.result)
		}
	}
}
