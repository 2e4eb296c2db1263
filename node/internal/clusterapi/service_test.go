package clusterapi

import (
	"context"
	"errors"
	"io"
	"testing"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport/auth"
)

func TestAnUnknownLogLevelReachesNoNode(t *testing.T) {
	t.Parallel()
	_, err := New(Deps{}).SetLogLevel(t.Context(), &carillonv1.SetLogLevelRequest{Level: "loud"})
	if invalid, ok := errors.AsType[*shard.InvalidError](err); !ok || invalid.Field != "level" {
		t.Errorf("got %v", err)
	}
}

// backedUp is a cluster that has a backup in a bucket.
type backedUp struct{ Views }

func (backedUp) Status(context.Context) *carillonv1.StatusResponse {
	return &carillonv1.StatusResponse{Backups: &carillonv1.BackupStatus{LastLocation: "s3://bucket/prod/1.backup"}}
}

// A worker's token once read where the backups are.
func TestOnlyTheClustersAdminsSeeWhereABackupIs(t *testing.T) {
	t.Parallel()
	for grant, want := range map[*auth.Grant]string{
		nil: "s3://bucket/prod/1.backup",
		{Roles: []string{auth.Admin}, Namespaces: []string{auth.All}}: "s3://bucket/prod/1.backup",
		{Roles: []string{auth.Admin}, Namespaces: []string{"shop"}}:   "s3://bucket/CARILLON-REDACTED",
		{Roles: []string{auth.Work}, Namespaces: []string{auth.All}}:  "s3://bucket/CARILLON-REDACTED",
	} {
		status, err := New(Deps{Views: backedUp{}}).Status(auth.WithGrant(t.Context(), grant), nil)
		if got := status.GetBackups().GetLastLocation(); got != want || err != nil {
			t.Errorf("%+v: got %s, %v, want %s", grant, got, err, want)
		}
	}
}

// upload is the stream of a restore, which ends with an error.
type upload struct {
	carillonv1.Cluster_RestoreServer
	messages []*carillonv1.RestoreRequest
	end      error
	answered bool
}

func (u *upload) Context() context.Context { return context.Background() }

func (u *upload) Recv() (*carillonv1.RestoreRequest, error) {
	if len(u.messages) == 0 {
		return nil, u.end
	}
	next := u.messages[0]
	u.messages = u.messages[1:]
	return next, nil
}

func (u *upload) SendAndClose(*carillonv1.RestoreResponse) error {
	u.answered = true
	return nil
}

// recordedRestore remembers what it was asked to restore.
type recordedRestore struct {
	Backups
	file []byte
	hold bool
}

func (r *recordedRestore) Restore(_ context.Context, from io.Reader, hold bool) (_ *carillonv1.RestoreResponse, err error) {
	r.hold = hold
	r.file, err = io.ReadAll(from)
	return &carillonv1.RestoreResponse{}, err
}

func TestRestoreReadsTheStreamAsOneFile(t *testing.T) {
	t.Parallel()
	broken := errors.New("connection lost")
	for end, wantErr := range map[error]error{io.EOF: nil, broken: broken} {
		messages := []*carillonv1.RestoreRequest{{Hold: true, Data: []byte("ab")}, {}, {Data: []byte("cd")}}
		stream := &upload{messages: messages, end: end}
		restore := &recordedRestore{}
		err := New(Deps{Backups: restore}).Restore(stream)
		if !errors.Is(err, wantErr) || stream.answered != (wantErr == nil) || string(restore.file) != "abcd" || !restore.hold {
			t.Errorf("ending with %v: got %v, answered %v, file %q, hold %v", end, err, stream.answered, restore.file, restore.hold)
		}
	}
}
