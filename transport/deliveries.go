package transport

import (
	"context"
	"errors"
	"fmt"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/transport/auth"
	"github.com/carillon-timers/carillon/transport/convert"
	"github.com/carillon-timers/carillon/wheel/backoff"
)

// deliveryService serves carillon.v1.Deliveries. This file has the unary calls about deliveries in flight. The others
// are in work.go, receive.go and deadletters.go.
type deliveryService struct {
	carillonv1.UnimplementedDeliveriesServer
	server *Server
}

func (d *deliveryService) Ack(ctx context.Context, r *carillonv1.AckRequest) (*carillonv1.SettleResponse, error) {
	if err := convert.CheckTokens("tokens", r.Tokens); err != nil {
		return nil, err
	}
	if err := convert.CheckNotes("notes", r.Notes, len(r.Tokens)); err != nil {
		return nil, err
	}
	reader := d.server.tokenReader(ctx)
	settlements := make([]settlement, len(r.Tokens))
	for i, signed := range r.Tokens {
		token, err := reader.read(fmt.Sprintf("tokens[%d]", i), signed)
		if err != nil {
			return nil, err
		}
		settlements[i] = settlement{token: signed, command: convert.AckCommand(token, r.Notes, i)}
	}
	return &carillonv1.SettleResponse{Settled: d.server.settle(ctx, settlements, d.server.backend.Apply)}, nil
}

func (d *deliveryService) Nack(ctx context.Context, r *carillonv1.NackRequest) (*carillonv1.SettleResponse, error) {
	if err := convert.CheckNacks(r.Nacks); err != nil {
		return nil, err
	}
	reader := d.server.tokenReader(ctx)
	settlements := make([]settlement, len(r.Nacks))
	for i, nack := range r.Nacks {
		token, err := reader.read(fmt.Sprintf("nacks[%d].token", i), nack.Token)
		if err != nil {
			return nil, err
		}
		settlements[i] = settlement{token: nack.Token, command: convert.NackCommand(token, nack)}
	}
	return &carillonv1.SettleResponse{Settled: d.server.settle(ctx, settlements, d.server.backend.Apply)}, nil
}

func (d *deliveryService) ExtendLease(
	ctx context.Context, r *carillonv1.ExtendLeaseRequest,
) (*carillonv1.ExtendLeaseResponse, error) {
	leases, err := convert.Leases("items", r.Items)
	if err != nil {
		return nil, err
	}
	reader := d.server.tokenReader(ctx)
	tokens := make([]raftfsm.Token, len(r.Items))
	for i, item := range r.Items {
		tokens[i], err = reader.read(fmt.Sprintf("items[%d].token", i), item.Token)
		if err != nil {
			return nil, err
		}
	}
	resp := &carillonv1.ExtendLeaseResponse{}
	if len(tokens) == 0 {
		return resp, nil
	}
	worker, err := pollingWorker(ctx, tokens[0].Namespace)
	if err != nil {
		return nil, err
	}
	d.server.roster.Renew(worker) // a worker whose handlers are all busy does not call Receive
	leaseEnds, err := d.server.backend.ExtendLease(ctx, tokens, leases)
	if err != nil {
		return nil, err
	}
	for i, item := range r.Items {
		extended := &carillonv1.Extended{Token: item.Token}
		if leaseEnds[i] != 0 {
			extended.LeaseEnd = convert.Timestamp(leaseEnds[i])
		}
		resp.Results = append(resp.Results, extended)
	}
	return resp, nil
}

// settlement is an ack, a nack or a release on its way to a shard.
type settlement struct {
	// token is as the consumer sent it.
	token []byte
	// command is nil if the token belongs to no delivery. Such a settlement is stale.
	command *raftfsm.Command
	// shard is 0 without a command.
	shard uint32
}

// settle applies settlements and returns, in their order, what became of each.
func (s *Server) settle(ctx context.Context, settlements []settlement, apply applyFunc) []*carillonv1.Settled {
	command := func(i int) (*raftfsm.Command, error) {
		if settlements[i].command == nil {
			return nil, shard.ErrStaleToken
		}
		return settlements[i].command, nil
	}
	outcomes := applyEach(ctx, len(settlements), command, apply)

	slab := make([]carillonv1.Settled, len(settlements)) // one allocation for all
	settled := make([]*carillonv1.Settled, len(settlements))
	var done, stale, failed int
	for i, outcome := range outcomes {
		slab[i].Token = settlements[i].token
		slab[i].Outcome = settleOutcome(outcome.Err)
		settled[i] = &slab[i]
		switch slab[i].Outcome {
		case carillonv1.SettleOutcome_SETTLE_OUTCOME_DONE:
			done++
		case carillonv1.SettleOutcome_SETTLE_OUTCOME_STALE:
			stale++
		default:
			failed++
		}
	}
	s.count(&s.counts.Done, done)
	s.count(&s.counts.Stale, stale)
	s.count(&s.counts.Failed, failed)
	return settled
}

// settleOutcome says what an error means for a settlement. One that the shard has refused is stale and will never
// count. Any other failure may be retried by the consumer.
func settleOutcome(err error) carillonv1.SettleOutcome {
	if err == nil {
		return carillonv1.SettleOutcome_SETTLE_OUTCOME_DONE
	}
	_, invalid := errors.AsType[*shard.InvalidError](err)
	if invalid || errors.Is(err, shard.ErrStaleToken) || errors.Is(err, shard.ErrNotFound) {
		return carillonv1.SettleOutcome_SETTLE_OUTCOME_STALE
	}
	return carillonv1.SettleOutcome_SETTLE_OUTCOME_FAILED
}

// fillDelivery writes a delivery into the message for its consumer, with its trace context and a signed token.
func (s *Server) fillDelivery(into *carillonv1.Delivery, d executor.Delivery, signer *auth.Signer) {
	convert.FillDelivery(into, d)
	s.config.Tracer.Deliver(d, into.Headers)
	into.Token = signer.Sign(into.Token)
}

// releaseBackoff paces the attempts to release deliveries.
var releaseBackoff = backoff.Policy{Min: 200 * time.Millisecond, Max: settleTimeout}

// release applies the commands that take deliveries back from a lost consumer, so that others get them at once. It
// retries for settleTimeout. Deliveries that are left then wait for the end of their leases.
func (s *Server) release(consumer string, cmds []*raftfsm.Command) {
	ctx, cancel := context.WithTimeout(s.background, settleTimeout)
	defer cancel()
	total := len(cmds)
	for failures := 0; len(cmds) > 0 && ctx.Err() == nil; failures++ {
		var failed []*raftfsm.Command
		for i, outcome := range applyCommands(ctx, cmds, s.backend.Apply) {
			if settleOutcome(outcome.Err) == carillonv1.SettleOutcome_SETTLE_OUTCOME_FAILED {
				failed = append(failed, cmds[i])
			}
		}
		cmds = failed
		if len(cmds) > 0 {
			select {
			case <-time.After(releaseBackoff.Delay(failures)):
			case <-ctx.Done():
			}
		}
	}
	s.count(&s.counts.Released, total-len(cmds))
	if len(cmds) > 0 {
		s.count(&s.counts.NotReleased, len(cmds))
		s.config.Logger.Warn("failed to release deliveries; they are retried when their leases end",
			"worker", consumer, "count", len(cmds))
	}
}
