package webhook

import (
	"context"
	"errors"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/wheel/backoff"
)

// settleTimeout bounds one call to the shard.
const settleTimeout = 5 * time.Second

// settleBackoff paces the attempts to settle a post.
var settleBackoff = backoff.Policy{Min: 50 * time.Millisecond, Max: time.Second}

// settle reports the result of a post to its shard, which batches those that arrive together. It retries until the
// lease ends, after which the shard delivers the timer again. A retry after a success changes nothing, because the
// token is stale then.
func (p *Poster) settle(j *job, res result) {
	defer p.releaseSlot(j)
	if j.atMostOnce {
		p.report(j, res)
		return
	}
	if res.outcome == Unanswered {
		p.count(&p.stats.Unsettled)
		return
	}
	for failures := 0; ; failures++ {
		ctx, cancel := context.WithTimeout(p.settling, settleTimeout)
		err := p.config.Settle(ctx, settleCommand(j, res))
		cancel()
		_, invalid := errors.AsType[*shard.InvalidError](err)
		switch {
		case err == nil:
			p.count(&p.stats.Settled)
			return
		case errors.Is(err, shard.ErrStaleToken), errors.Is(err, shard.ErrNotFound):
			p.count(&p.stats.Stale)
			return
		case invalid, p.settling.Err() != nil, p.config.Now().UnixMilli() > j.LeaseEnd:
			p.count(&p.stats.Unsettled)
			p.logUnsettled(err)
			return
		}
		select {
		case <-time.After(settleBackoff.Delay(failures)):
		case <-p.settling.Done():
		}
	}
}

// report tells the health of an at-most-once timer how its post has gone. The timer is completed already. If the report
// does not get through within settleTimeout, or the post or its response was broken off, the outcome stays unknown.
func (p *Poster) report(j *job, res result) {
	if res.outcome != OK {
		p.count(&p.stats.Lost)
	}
	if res.outcome == Unanswered || res.outcome == Incomplete || !j.Record.KeepsHealth() {
		return
	}
	res.uncounted = false // no other attempt follows
	ctx, cancel := context.WithTimeout(p.settling, settleTimeout)
	defer cancel()
	for failures := 0; ctx.Err() == nil; failures++ {
		if err := p.config.Settle(ctx, settleCommand(j, res)); err == nil || errors.Is(err, shard.ErrStaleToken) {
			return
		}
		select {
		case <-time.After(settleBackoff.Delay(failures)):
		case <-ctx.Done():
		}
	}
}

// settleCommand returns the command for the result of a post.
func settleCommand(j *job, res result) *raftfsm.Command {
	if res.outcome == OK {
		cmd := j.Token.Complete()
		if j.Record.Extra.GetReporting().GetKeepRuns() > 0 {
			cmd.GetComplete().Note = cleanText(res.text)
		}
		return cmd
	}
	cmd := j.Token.Retry(cleanText(res.text))
	retry := cmd.GetRetry()
	retry.Dead = res.outcome == Gone || res.outcome == Incomplete
	retry.Returned = res.uncounted
	if res.delay > 0 && !res.uncounted {
		retry.HasDelay = true
		retry.DelayMs = res.delay.Milliseconds()
	}
	return cmd
}
