package clusterapi

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/auth"
	"github.com/carillon-timers/carillon/transport/convert"
	"github.com/carillon-timers/carillon/transport/redact"
)

// Views is what a Service needs of *overview.Viewer.
type Views interface {
	Status(context.Context) *carillonv1.StatusResponse
	Members(context.Context) (*carillonv1.MembersResponse, error)
	Shards(context.Context) (*carillonv1.ShardsResponse, error)
	Vitals(context.Context) (*carillonv1.VitalsResponse, error)
	SetLogLevel(context.Context, *carillonv1.SetLogLevelRequest) (*carillonv1.VitalsResponse, error)
}

// Rebalancer changes which nodes have which replicas.
type Rebalancer interface {
	Drain(context.Context, *carillonv1.DrainRequest) (*carillonv1.ChangeResponse, error)
	Remove(context.Context, *carillonv1.RemoveRequest) (*carillonv1.ChangeResponse, error)
	SetCopies(context.Context, *carillonv1.SetCopiesRequest) (*carillonv1.ChangeResponse, error)
	Split(context.Context, *carillonv1.SplitRequest) (*carillonv1.ChangeResponse, error)
}

// Backups is what a Service needs of *backup.Service.
type Backups interface {
	Backup(ctx context.Context, request *carillonv1.BackupRequest, send func(*carillonv1.BackupChunk) error) error
	Restore(ctx context.Context, from io.Reader, hold bool) (*carillonv1.RestoreResponse, error)
	Merge(ctx context.Context, from io.Reader, options *carillonv1.MergeOptions) (*carillonv1.RestoreResponse, error)
	EndRestore(context.Context, *carillonv1.EndRestoreRequest) (*carillonv1.ChangeResponse, error)
}

// Diagnostics is what a Service needs of *diagnostics.Service.
type Diagnostics interface {
	Checkup(context.Context) *carillonv1.CheckupResponse
	Diagnostics(ctx context.Context, r *carillonv1.DiagnosticsRequest, send func(*carillonv1.DiagnosticsChunk) error) error
}

// Deps are the components that do the work.
type Deps struct {
	Views      Views
	Rebalancer Rebalancer
	Backups    Backups
	Finalize   func(context.Context, *carillonv1.FinalizeRequest) (*carillonv1.ChangeResponse, error)
	Forecast   func(context.Context, raftfsm.ForecastQuery) ([]*raftfsm.ForecastRow, error)
	History    func(context.Context, *carillonv1.HistoryRequest) (*carillonv1.HistoryResponse, error)
	// Diagnostics serves carillon doctor.
	Diagnostics Diagnostics
	// Env returns what requests are checked against.
	Env func() convert.Env
}

// Service implements carillonv1.ClusterServer. The methods are documented in cluster.proto.
type Service struct {
	carillonv1.UnimplementedClusterServer
	deps Deps // set before sharing
}

// New returns a Service.
func New(deps Deps) *Service { return &Service{deps: deps} }

// Status sums up the cluster. Every token may ask, so only the cluster's admins see more of a URL than its host.
func (s *Service) Status(ctx context.Context, _ *carillonv1.StatusRequest) (*carillonv1.StatusResponse, error) {
	status := s.deps.Views.Status(ctx)
	if auth.GrantOf(ctx).Allows(auth.Admin, auth.All, "") == nil {
		return status, nil
	}
	if backups := status.Backups; backups != nil {
		backups.Destination = redact.URL(backups.Destination)
		backups.LastLocation = redact.URL(backups.LastLocation)
	}
	for _, problem := range status.Troubles {
		problem.Reason = redact.URLsIn(problem.Reason)
	}
	return status, nil
}

// Members lists the nodes.
func (s *Service) Members(ctx context.Context, _ *carillonv1.MembersRequest) (*carillonv1.MembersResponse, error) {
	return s.deps.Views.Members(ctx)
}

// Shards lists the shards.
func (s *Service) Shards(ctx context.Context, _ *carillonv1.ShardsRequest) (*carillonv1.ShardsResponse, error) {
	return s.deps.Views.Shards(ctx)
}

// Vitals returns the main figures of each node.
func (s *Service) Vitals(ctx context.Context, _ *carillonv1.VitalsRequest) (*carillonv1.VitalsResponse, error) {
	return s.deps.Views.Vitals(ctx)
}

// History returns the rates and the lateness of the last minutes.
func (s *Service) History(ctx context.Context, r *carillonv1.HistoryRequest) (*carillonv1.HistoryResponse, error) {
	return s.deps.History(ctx, r)
}

// SetLogLevel sets the log level of one node or of all.
func (s *Service) SetLogLevel(ctx context.Context, r *carillonv1.SetLogLevelRequest) (*carillonv1.VitalsResponse, error) {
	if !slices.Contains([]string{"debug", "info", "warn", "error"}, strings.ToLower(r.Level)) {
		return nil, apierr.Invalid("level", apierr.Quote(r.Level), "debug, info, warn or error")
	}
	return s.deps.Views.SetLogLevel(ctx, r)
}

// Checkup reads from each node what the production checklist asks about.
func (s *Service) Checkup(ctx context.Context, _ *carillonv1.CheckupRequest) (*carillonv1.CheckupResponse, error) {
	return s.deps.Diagnostics.Checkup(ctx), nil
}

// Diagnostics streams one node's settings, metrics and profiles to the client.
func (s *Service) Diagnostics(r *carillonv1.DiagnosticsRequest, stream carillonv1.Cluster_DiagnosticsServer) error {
	return s.deps.Diagnostics.Diagnostics(stream.Context(), r, stream.Send)
}

// Forecast counts the timers that will be due in a period.
func (s *Service) Forecast(ctx context.Context, r *carillonv1.ForecastRequest) (*carillonv1.ForecastResponse, error) {
	query, err := convert.ForecastQuery(r, s.deps.Env().In(r.Namespace))
	if err != nil {
		return nil, err
	}
	rows, err := s.deps.Forecast(ctx, query)
	if err != nil {
		return nil, err
	}
	return convert.ForecastResponse(query, rows), nil
}

// Drain moves all replicas off a node.
func (s *Service) Drain(ctx context.Context, r *carillonv1.DrainRequest) (*carillonv1.ChangeResponse, error) {
	return s.deps.Rebalancer.Drain(ctx, r)
}

// Remove takes a node out of the cluster.
func (s *Service) Remove(ctx context.Context, r *carillonv1.RemoveRequest) (*carillonv1.ChangeResponse, error) {
	return s.deps.Rebalancer.Remove(ctx, r)
}

// SetCopies sets the number of replicas of each shard.
func (s *Service) SetCopies(ctx context.Context, r *carillonv1.SetCopiesRequest) (*carillonv1.ChangeResponse, error) {
	return s.deps.Rebalancer.SetCopies(ctx, r)
}

// Split raises the number of shards.
func (s *Service) Split(ctx context.Context, r *carillonv1.SplitRequest) (*carillonv1.ChangeResponse, error) {
	return s.deps.Rebalancer.Split(ctx, r)
}

// Finalize ends a held upgrade.
func (s *Service) Finalize(ctx context.Context, r *carillonv1.FinalizeRequest) (*carillonv1.ChangeResponse, error) {
	return s.deps.Finalize(ctx, r)
}

// Backup streams a backup to the client.
func (s *Service) Backup(r *carillonv1.BackupRequest, stream carillonv1.Cluster_BackupServer) error {
	return s.deps.Backups.Backup(stream.Context(), r, stream.Send)
}

// Restore loads the backup that the client streams. The first message says whether to hold or to merge it.
func (s *Service) Restore(stream carillonv1.Cluster_RestoreServer) error {
	first, err := stream.Recv()
	if err != nil && !errors.Is(err, io.EOF) { // an empty stream is an empty file, which Restore refuses
		return err
	}
	file := &restoreReader{stream: stream, unread: first.GetData()}
	var response *carillonv1.RestoreResponse
	switch {
	case first.GetMerge() == nil:
		response, err = s.deps.Backups.Restore(stream.Context(), file, first.GetHold())
	case first.GetHold():
		err = apierr.InvalidBecause("hold", "true", "a merge cannot be held")
	default:
		response, err = s.deps.Backups.Merge(stream.Context(), file, first.GetMerge())
	}
	if err != nil {
		return err
	}
	return stream.SendAndClose(response)
}

// EndRestore releases or aborts a restore.
func (s *Service) EndRestore(ctx context.Context, r *carillonv1.EndRestoreRequest) (*carillonv1.ChangeResponse, error) {
	return s.deps.Backups.EndRestore(ctx, r)
}

// restoreReader reads the data of a stream's messages as one file.
type restoreReader struct {
	stream carillonv1.Cluster_RestoreServer
	unread []byte // of the last message
}

func (r *restoreReader) Read(buffer []byte) (int, error) {
	for len(r.unread) == 0 {
		next, err := r.stream.Recv()
		if err != nil {
			return 0, err
		}
		r.unread = next.Data
	}
	n := copy(buffer, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}
