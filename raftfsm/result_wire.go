package raftfsm

import logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"

// A result is stored with its request ID and sent between nodes. Both formats are released, and have only two numbers
// for the eight fields Due, Count, ShardTimers, Shards, RetryAfterMillis, Answer, State and FailedItem. The code and the kind of
// command decide which field a number stands for. This file is the only place that knows how.

// resultKind is what a reader must know of a command to unpack its result.
type resultKind uint8

const (
	timerResult  resultKind = iota // of a command about one timer
	countResult                    // of a Redrive or a Purge
	importResult                   // of an Import
	atomicResult                   // of an Atomic
)

func resultKindOf(c *Command) resultKind {
	switch c.GetKind().(type) {
	case *logv1.Command_Redrive, *logv1.Command_Purge:
		return countResult
	case *logv1.Command_Import:
		return importResult
	case *logv1.Command_Atomic:
		return atomicResult
	}
	return timerResult
}

// resultKind is resultKindOf for a command that is being applied.
func (c *command) resultKind() resultKind {
	switch c.message.(type) {
	case *logv1.Redrive, *logv1.Purge:
		return countResult
	case *logv1.Import:
		return importResult
	case *logv1.Atomic:
		return atomicResult
	}
	return timerResult
}

// pack returns the two numbers that are stored and sent.
func (r *Result) pack(kind resultKind) (due int64, answer uint32) {
	switch {
	case r.Code == Moved:
		due = int64(r.Shards)
	case r.Code == NoCapacity:
		due = int64(r.RetryAfterMillis)
	case kind == countResult:
		due = r.Count
	case kind == importResult:
		due = r.ShardTimers
	default:
		due = r.Due
	}
	switch {
	case kind == atomicResult:
		answer = r.FailedItem
	case r.Code == NotPending:
		answer = uint32(r.State)
	default:
		answer = r.Answer
	}
	return due, answer
}

// unpack is the inverse of pack. Code and Detail must be set already.
func (r *Result) unpack(kind resultKind, due int64, answer uint32) {
	switch {
	case r.Code == Moved:
		r.Shards = uint32(due)
	case r.Code == NoCapacity:
		r.RetryAfterMillis = uint32(due)
	case kind == countResult:
		r.Count = due
	case kind == importResult:
		r.ShardTimers = due
	default:
		r.Due = due
	}
	switch {
	case kind == atomicResult:
		r.FailedItem = answer
		if r.Code == NotPending {
			r.State = stateNamed(r.Detail) // the position has taken the number of the state
		}
	case r.Code == NotPending:
		r.State = State(answer)
	default:
		r.Answer = answer
	}
}

// stateNamed is the inverse of State.String; 0 for an unknown name.
func stateNamed(name string) State {
	for state := Pending; state <= Expired; state++ {
		if state.String() == name {
			return state
		}
	}
	return 0
}

// ResultsToProto encodes the results of commands, one for each, for another node.
func ResultsToProto(cmds []*Command, results []Result) *logv1.ResultList {
	list := &logv1.ResultList{Results: make([]*logv1.Result, len(results))}
	for i := range results {
		list.Results[i] = resultToProto(resultKindOf(cmds[i]), &results[i])
	}
	return list
}

func resultToProto(kind resultKind, r *Result) *logv1.Result {
	p := &logv1.Result{Code: uint32(r.Code), Revision: r.Revision, Detail: r.Detail, Key: r.Key, Warning: uint32(r.Warning)}
	p.DueMs, p.Answer = r.pack(kind)
	for i := range r.Items {
		p.Items = append(p.Items, resultToProto(timerResult, &r.Items[i]))
	}
	return p
}

// ResultsFromProto decodes what another node answered to commands. The list must have one result for each.
func ResultsFromProto(cmds []*Command, list *logv1.ResultList) []Result {
	results := make([]Result, len(list.Results))
	for i, p := range list.Results {
		results[i] = resultFromProto(resultKindOf(cmds[i]), p)
	}
	return results
}

func resultFromProto(kind resultKind, p *logv1.Result) Result {
	r := Result{Code: Code(p.Code), Revision: p.Revision, Detail: p.Detail, Key: p.Key, Warning: Warning(p.Warning)}
	r.unpack(kind, p.DueMs, p.Answer)
	for _, item := range p.Items {
		r.Items = append(r.Items, resultFromProto(timerResult, item))
	}
	return r
}
