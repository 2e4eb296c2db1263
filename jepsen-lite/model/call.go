package model

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/carillon-timers/carillon/jepsen-lite/local"
	"github.com/carillon-timers/carillon/jepsen-lite/poll"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

const (
	// patience is how long the run waits for what must happen before it reports a difference.
	patience = 20 * time.Second
	// attemptTimeout ends a call at a node that does not answer.
	attemptTimeout = 5 * time.Second
	retryPause     = 20 * time.Millisecond
	redialPause    = 100 * time.Millisecond
)

// clientOf returns the client of one service.
func clientOf[Client any](conn *grpc.ClientConn) Client {
	for _, client := range []any{
		carillonv1.NewTimersClient(conn),
		carillonv1.NewDeliveriesClient(conn),
		carillonv1.NewQueuesClient(conn),
		carillonv1.NewCalendarsClient(conn),
		carillonv1.NewJobsClient(conn),
		carillonv1.NewAdminClient(conn),
		carillonv1.NewClusterClient(conn),
	} {
		if wanted, ok := client.(Client); ok {
			return wanted
		}
	}
	panic(fmt.Sprintf("no service has the client %T", new(Client)))
}

// method is one of a service's client, as carillonv1.TimersClient.Get.
type method[Client, Request, Response any] = func(Client, context.Context, Request, ...grpc.CallOption) (Response, error)

// ask makes a call at any node that is up, again and again while the cluster cannot answer. It returns the interval in which the
// call took effect.
func ask[Client, Request, Response any](
	ctx context.Context, r *run, m method[Client, Request, Response], request Request,
) (Response, interval, error) {
	start := now()
	response, retries, err := send(ctx, r.cluster, m, request)
	r.retries += retries
	return response, since(start), err
}

// send is the part of ask that any goroutine may use.
func send[Client, Request, Response any](
	ctx context.Context, c *cluster, m method[Client, Request, Response], request Request,
) (response Response, retries int, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for ; ; retries++ {
		response, err = attempt(ctx, c, m, request)
		if !unanswered(err) || local.Pause(ctx, retryPause) != nil {
			return response, retries, err
		}
	}
}

// attempt makes a call once, at any node that is up.
func attempt[Client, Request, Response any](
	ctx context.Context, c *cluster, m method[Client, Request, Response], request Request,
) (response Response, err error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	nodes := c.up()
	if len(nodes) == 0 {
		return response, status.Error(codes.Unavailable, "all nodes are down")
	}
	node := nodes[rand.IntN(len(nodes))] // not by the seed: how often a call is repeated must not change the steps
	return m(clientOf[Client](c.conns[node]), ctx, request)
}

// unanswered reports whether a call has to be repeated to learn its outcome.
func unanswered(err error) bool {
	code := status.Code(err)
	return code == codes.Unavailable || code == codes.DeadlineExceeded || reasonOf(err) == carillonv1.ReasonUnknown
}

// call is ask for a call that changes something: it goes into the history.
func call[Client any, Request, Response proto.Message](
	ctx context.Context, r *run, m method[Client, Request, Response], request Request,
) (Response, interval, error) {
	response, at, err := ask(ctx, r, m, request)
	answer := compact(response)
	if err != nil {
		answer = status.Convert(err).Message()
	}
	r.note("%s -> %s", compact(request), answer)
	return response, at, err
}

// compact prints a message on one line.
func compact(m proto.Message) string {
	return strings.NewReplacer(`"`, "", " ", "").Replace(protojson.MarshalOptions{}.Format(m))
}

// reasonOf is the stable reason of an error; empty for nil.
func reasonOf(err error) string {
	return carillonv1.FailureOf(status.Convert(err)).Reason
}

// poller repeats a check until the run's patience is over. The first check may wait out a fault, so it does not count.
var poller = poll.Every(retryPause).For(patience).AfterFirstCheck()
