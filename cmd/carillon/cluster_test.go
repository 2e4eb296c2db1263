package main

import (
	"context"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// stuckCluster has three replicas of four shards, of which none has a leader. Its member n2 is down.
type stuckCluster struct {
	carillonv1.UnimplementedClusterServer
	addr string
}

const stuckReason = "4 of 4 shards have no majority"

func (c stuckCluster) Status(context.Context, *carillonv1.StatusRequest) (*carillonv1.StatusResponse, error) {
	return &carillonv1.StatusResponse{NodeId: "n1", Shards: 4, Copies: 12, NotReady: stuckReason}, nil
}

func (c stuckCluster) Members(context.Context, *carillonv1.MembersRequest) (*carillonv1.MembersResponse, error) {
	members := []*carillonv1.Member{{Id: "n1", ClientAddr: c.addr, Alive: true}, {Id: "n2"}}
	return &carillonv1.MembersResponse{Shards: 4, Members: members}, nil
}

func (stuckCluster) Shards(context.Context, *carillonv1.ShardsRequest) (*carillonv1.ShardsResponse, error) {
	return &carillonv1.ShardsResponse{}, nil
}

func (stuckCluster) SetCopies(context.Context, *carillonv1.SetCopiesRequest) (*carillonv1.ChangeResponse, error) {
	return &carillonv1.ChangeResponse{}, nil
}

func (stuckCluster) Backup(_ *carillonv1.BackupRequest, stream grpc.ServerStreamingServer[carillonv1.BackupChunk]) error {
	<-stream.Context().Done()
	return stream.Context().Err()
}

// A backup ran on far beyond --timeout, the status counted 0 timers where it knew of none, and one word took all spare
// replicas away in silence.
func TestOperatorsAreToldWhatIsWrong(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	carillonv1.RegisterClusterServer(server, stuckCluster{addr: ln.Addr().String()})
	go server.Serve(ln) // ends with Stop
	defer server.Stop()
	file := filepath.Join(t.TempDir(), "backup")
	for _, c := range []struct {
		args string
		code int
		want string
	}{
		{"backup " + file + " --timeout 2s", exit.Unavailable, "no answer within 2s: " + stuckReason},
		{"cluster status", exit.OK, "no: " + stuckReason},
		{"cluster status", exit.OK, "unknown"},
		{"cluster copies 1 --no-wait", exit.OK, "warning: copies 1 deletes all other replicas"},
		{"cluster copies 1 --no-wait --fewer-copies", exit.OK, "warning: n2 is down"},
		{"cluster copies 1 --fewer-copies", exit.OK, "The change is done."},
	} {
		got := carillon(t, "", append(strings.Fields(c.args), "--addr", ln.Addr().String())...)
		if got.code != c.code || !strings.Contains(got.String(), c.want) {
			t.Errorf("%s: got %v\nwant exit code %d and %q", c.args, got, c.code, c.want)
		}
	}
}
