package doctorcmd

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/client"
)

// facts are all that the checks look at.
type facts struct {
	status client.ClusterStatus
	// askedAt and answeredAt enclose the status call, by this machine's clock.
	askedAt, answeredAt time.Time
	// members is empty if the asked node does not know the cluster's metadata.
	members []client.Member
	// nodes are the members that gave a checkup, and silent the others.
	nodes  []client.NodeCheckup
	silent []string
	// tokens is nil if the caller may not list them.
	tokens []client.Token
}

// knowsCluster reports whether the asked node has the metadata. After a restart that takes a majority.
func (f *facts) knowsCluster() bool { return f.status.Members > 0 }

// tokensTimeout is short because listing tokens needs a leader, which the doctor cannot count on.
const tokensTimeout = 2 * time.Second

// collect fails only if no node answers, or the caller is not allowed to ask.
func collect(ctx context.Context, c *client.Client) (*facts, error) {
	f := &facts{askedAt: time.Now()}
	var err error
	f.status, err = c.Status(ctx)
	if err != nil {
		return nil, err
	}
	f.answeredAt = time.Now()
	if f.knowsCluster() {
		f.members, err = c.Members(ctx)
		if err != nil {
			return nil, err
		}
	}

	checkup, err := c.Checkup(ctx)
	f.nodes, f.silent = checkup.Nodes, checkup.Silent
	if _, isOlder := errors.AsType[*client.NotSupportedError](err); isOlder {
		for _, member := range f.members {
			f.silent = append(f.silent, member.ID)
		}
	} else if err != nil {
		return nil, err
	}

	if f.status.Ready && slices.ContainsFunc(f.nodes, func(n client.NodeCheckup) bool { return n.AuthRequired }) {
		ctx, cancel := context.WithTimeout(ctx, tokensTimeout)
		defer cancel()
		f.tokens, _ = c.Tokens(ctx) // only an admin may, and the checks that need them give nothing worse than notes
	}
	return f, nil
}
