package router

import (
	"context"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
)

// This file is the serving side: it answers what other routers forward, or refuses with a hint. It forwards nothing.

func (r *Router) registerHandlers() {
	peers := r.deps.Peers
	peerrpc.Apply.HandleChecked(peers, r.checkLeads, r.serveApply)
	peerrpc.Get.Handle(peers, r.serveGet)
	peerrpc.List.Handle(peers, r.serveList)
	peerrpc.Forecast.Handle(peers, r.serveForecast)
	peerrpc.ExtendLease.Handle(peers, r.serveExtendLease)
}

// replicaFor returns the replica that a call is about. If this node has none, the error passes on its hint.
func (r *Router) replicaFor(from peerrpc.Caller) (Shard, error) {
	if local := r.deps.Local(int(from.Group)); local != nil {
		return local, nil
	}
	if from.Group >= metadata.MaxShards {
		return nil, &shard.NotLeaderError{}
	}
	return nil, r.redirectTo(r.hints.get(int(from.Group)))
}

// redirectTo refuses a call, and names the leader if that is another node.
func (r *Router) redirectTo(leader string) error {
	if leader == "" || leader == r.self {
		return &shard.NotLeaderError{}
	}
	return &shard.NotLeaderError{Leader: leader, Addr: r.deps.Cluster.ClientAddr(leader)}
}

// checkLeads runs before commands are decoded. During an election many callers look for the leader in vain, and each
// refusal must be cheap.
func (r *Router) checkLeads(from peerrpc.Caller) error {
	local, err := r.replicaFor(from)
	if err != nil {
		return err
	}
	if leader := local.Leader(); leader != r.self {
		return r.redirectTo(leader)
	}
	return nil
}

func (r *Router) serveApply(ctx context.Context, from peerrpc.Caller, request *logv1.CommandList) (*logv1.ResultList, error) {
	local, err := r.replicaFor(from)
	if err != nil {
		return nil, err
	}
	// The caller has checked this too, but may not have heard yet what this node knows.
	if err := r.deps.CheckWritable(int(from.Group), request.Commands); err != nil {
		return nil, err
	}
	results, err := local.Propose(ctx, request.Commands)
	if err != nil {
		return nil, err
	}
	return raftfsm.ResultsToProto(request.Commands, results), nil
}

func (r *Router) serveGet(ctx context.Context, from peerrpc.Caller, request *logv1.Read) (*logv1.TimerRead, error) {
	local, err := r.replicaFor(from)
	if err != nil {
		return nil, err
	}
	status, err := r.getLocally(ctx, local, request.Namespace, request.Id)
	return statusToProto(status), err
}

func (r *Router) serveList(ctx context.Context, from peerrpc.Caller, request *logv1.PageRead) (*logv1.Page, error) {
	local, err := r.replicaFor(from)
	if err != nil {
		return nil, err
	}
	page, err := local.List(ctx, listQueryFromProto(request))
	return pageToProto(page), err
}

func (r *Router) serveForecast(
	ctx context.Context, from peerrpc.Caller, request *logv1.ForecastRead,
) (*logv1.ForecastCounts, error) {
	local, err := r.replicaFor(from)
	if err != nil {
		return nil, err
	}
	rows, err := local.Forecast(ctx, forecastQueryFromProto(request))
	return &logv1.ForecastCounts{Rows: rows}, err
}

func (r *Router) serveExtendLease(
	ctx context.Context, from peerrpc.Caller, request *logv1.ExtendLease,
) (*logv1.LeaseExtended, error) {
	local, err := r.replicaFor(from)
	if err != nil {
		return nil, err
	}
	tokens, err := TokensFromProto(request.Tokens)
	if err != nil {
		return nil, err
	}
	ends, err := local.ExtendLease(ctx, tokens, request.LeaseMs)
	return &logv1.LeaseExtended{EndMs: ends}, err
}
