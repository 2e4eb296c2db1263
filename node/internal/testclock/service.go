package testclock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/convert"
	"github.com/carillon-timers/carillon/wheel/backoff"
)

// maxWait bounds how long a call of Advance waits for consumers. It is also the default.
const maxWait = 20 * time.Second

// settleBackoff spaces the scans while consumers have timers. Most handlers of a test answer at once.
var settleBackoff = backoff.Policy{Min: 200 * time.Microsecond, Max: 80 * time.Millisecond}

// scansPerDelay is how often each delay of settleBackoff is used, so that little time is lost after a slow handler.
const scansPerDelay = 2

// Shard is a replica on this node. *shard.Shard implements it.
type Shard interface {
	// Epoch is 0 unless the replica leads.
	Epoch() uint64
	ScanTestClock(namespace string, opens func(queue string) int64, quotaLeft raftfsm.Usage, scan *raftfsm.TestClockScan)
}

// Deps are what a Service needs from the rest of the node.
type Deps struct {
	Clocks *Clocks
	State  func() *metadata.State
	// Local returns this node's replica of a shard; nil if none is open.
	Local func(shard int) Shard
	// Get reads a timer, with the reason why it waits.
	Get func(ctx context.Context, namespace, id string) (raftfsm.Status, error)
	// MissPassed makes the timers missed whose deadline has passed. If the context ends first, it names one that is not.
	MissPassed func(ctx context.Context) (left string)
	// PostsOnce reports whether the webhook of an at-most-once timer is being posted, and its ID if that is known.
	PostsOnce func(namespace string) (id string, busy bool)
	// QuotaUsed is what a namespace uses of its quotas.
	QuotaUsed func(ctx context.Context, namespace string) raftfsm.Usage
}

// Service serves carillon.v1.Clock.
type Service struct {
	carillonv1.UnimplementedClockServer
	deps Deps // set before sharing
}

// NewService returns a Service.
func NewService(deps Deps) *Service { return &Service{deps: deps} }

// Get tells the time of a namespace.
func (s *Service) Get(_ context.Context, request *carillonv1.GetClockRequest) (*carillonv1.ClockResponse, error) {
	return s.response(convert.Namespace(request.Namespace)), nil
}

func (s *Service) response(namespace string) *carillonv1.ClockResponse {
	clocks := s.deps.Clocks
	return &carillonv1.ClockResponse{Now: convert.Timestamp(clocks.Now(namespace)), Test: clocks.Simulated()}
}

// Advance moves the clock of a namespace forward. If a timer is not settled in time, the clock stays at that timer's due
// time, and the response names it.
func (s *Service) Advance(ctx context.Context, request *carillonv1.AdvanceClockRequest) (*carillonv1.ClockResponse, error) {
	namespace := convert.Namespace(request.Namespace)
	target, err := s.parseTarget(namespace, request)
	if err != nil {
		return nil, err
	}
	wait := request.Wait.AsDuration()
	if wait < 0 || wait > maxWait {
		return nil, apierr.Invalid("wait", wait.String(), fmt.Sprintf("at most %v", maxWait))
	}
	if wait == 0 {
		wait = maxWait
	}
	waiting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	unsettled, err := s.advanceTo(waiting, namespace, target)
	response := s.response(namespace)
	if unsettled != "" {
		status, _ := s.deps.Get(ctx, namespace, unsettled) // after an error only the reason is missing
		response.WaitsFor = fmt.Sprintf("timer %q: %s", unsettled, cmp.Or(status.Waits, "it is not answered yet"))
	}
	return response, errors.Join(err, s.deps.Clocks.save())
}

// parseTarget returns the time to which a request advances the clock.
func (s *Service) parseTarget(namespace string, request *carillonv1.AdvanceClockRequest) (int64, error) {
	clocks := s.deps.Clocks
	if !clocks.Simulated() {
		const reason = "only a test clock can be advanced; start the server with carillon dev --clock"
		return 0, apierr.InvalidBecause("clock", apierr.Quote("real time"), reason)
	}
	if (request.By == nil) == (request.To == nil) {
		return 0, apierr.Invalid("by", request.By.AsDuration().String(), "either by, such as 3d, or to")
	}
	now := clocks.Now(namespace)
	target := now + request.By.AsDuration().Milliseconds()
	if request.To != nil {
		target = request.To.AsTime().UnixMilli()
	}
	if target < now || time.UnixMilli(target).Sub(clocks.realTime()) > maxDistance {
		expected := fmt.Sprintf("from %s, the time of namespace %s, to 50 years from today", timestampText(now), namespace)
		return 0, apierr.Invalid("to", apierr.Quote(timestampText(target)), expected)
	}
	return target, nil
}

// advanceTo moves the clock to each due time and deadline in turn, and waits there until its timers are settled. If the
// context ends first, it returns the ID of a timer that is not.
//
// The shards are scanned one after another while consumers go on scheduling, so one scan may miss a timer. Only two scans
// in a row that agree show that all is at rest.
func (s *Service) advanceTo(ctx context.Context, namespace string, target int64) (unsettled string, err error) {
	clocks := s.deps.Clocks
	var previous *raftfsm.TestClockScan
	waits := 0
	saved := clocks.Now(namespace)
	for {
		now := clocks.Now(namespace)
		if now-saved > raftfsm.ClockBackMillis { // after a crash, a clock that far back would repeat recurring timers
			if err := clocks.save(); err != nil {
				return "", err
			}
			saved = now
		}
		// Before the scan fires anything: a run that is due at a deadline comes too late in real time too.
		if left := s.deps.MissPassed(ctx); left != "" {
			return left, nil
		}
		next, err := s.scan(ctx, namespace)
		if err != nil {
			return "", err
		}
		unsettled, posts := s.deps.PostsOnce(namespace) // after the scan, which does not find such a timer
		if next.ID != "" && next.Due <= now {
			unsettled = next.ID
		}
		switch {
		case unsettled != "":
			loop.Sleep(ctx, settleBackoff.Delay(waits/scansPerDelay))
			if ctx.Err() != nil {
				return unsettled, nil
			}
			waits++
			previous = nil
			continue
		case posts: // its completion is being committed, and only then is it known by name
			loop.Sleep(context.WithoutCancel(ctx), settleBackoff.Min)
			previous = nil
			continue
		case previous == nil || next != *previous:
			// Something may still be going on: scan again.
		case next.ID == "" || next.Due > target:
			clocks.advance(namespace, target)
			return "", nil
		default:
			clocks.advance(namespace, next.Due)
			waits = 0
		}
		previous = &next
	}
}

// scan finds the timer of a namespace to which something happens first, and has the shards fire what is due.
func (s *Service) scan(ctx context.Context, namespace string) (raftfsm.TestClockScan, error) {
	var scan raftfsm.TestClockScan
	state := s.deps.State()
	if !state.Formed() {
		return scan, metadata.ErrNotReady
	}
	// The end of the wait must not cut the count short, or the last scan would name the wrong timer.
	quotaLeft := s.quotaLeft(context.WithoutCancel(ctx), state, namespace)
	opens := func(queue string) int64 { return state.Tenancy.Queue(namespace, queue).GetPausedUntilMs() }
	for id := range state.ShardCount() {
		local := s.deps.Local(id)
		if local == nil || local.Epoch() == 0 {
			return scan, metadata.ErrNotReady
		}
		local.ScanTestClock(namespace, opens, quotaLeft, &scan)
	}
	return scan, nil
}

// quotaLeft is what the quotas of a namespace leave for more timers. The clock does not wait for a run of a recurring
// timer that does not fit.
func (s *Service) quotaLeft(ctx context.Context, state *metadata.State, namespace string) raftfsm.Usage {
	left := raftfsm.Usage{Timers: math.MaxInt64, Bytes: math.MaxInt64}
	quotas := state.Tenancy.Namespaces[namespace]
	if quotas.GetMaxTimers() == 0 && quotas.GetMaxBytes() == 0 {
		return left
	}
	used := s.deps.QuotaUsed(ctx, namespace)
	if quotas.MaxTimers > 0 {
		left.Timers = quotas.MaxTimers - used.Timers
	}
	if quotas.MaxBytes > 0 {
		left.Bytes = max(0, quotas.MaxBytes-used.Bytes)
	}
	return left
}

func timestampText(millis int64) string { return time.UnixMilli(millis).UTC().Format(time.RFC3339Nano) }
