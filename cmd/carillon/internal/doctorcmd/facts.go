package doctorcmd

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/node/archive"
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
	// storedBackups are in the cluster's destination, the newest first. It is nil if this machine cannot list them.
	storedBackups []archive.Backup
}

// knowsCluster reports whether the asked node has the metadata. After a restart that takes a majority.
func (f *facts) knowsCluster() bool { return f.status.Members > 0 }

// knowsNoMembers reports whether the asked node cannot even name other members, as with an empty data directory.
func (f *facts) knowsNoMembers() bool {
	return !f.knowsCluster() && len(f.silent) == 0 && len(f.nodes) <= 1
}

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
	if f.status.Backups != nil {
		f.storedBackups = listDirectory(ctx, f.status.Backups.Destination)
	}
	return f, nil
}

// listTimeout bounds the wait for a network file system that hangs.
const listTimeout = 2 * time.Second

// listDirectory lists the backups in a destination if that is a directory which this machine can read. It leaves S3 alone,
// so that the caller's keys are never used at an address that the caller has not named.
func listDirectory(ctx context.Context, location string) []archive.Backup {
	destination, err := archive.New(location)
	if err != nil || archive.IsURL(location) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	listed := make(chan []archive.Backup, 1)
	new(sync.WaitGroup).Go(func() { // a read of a directory cannot be interrupted
		all, _ := destination.List(ctx) // the doctor often runs on another machine
		listed <- all
	})
	select {
	case all := <-listed:
		return all
	case <-ctx.Done():
		return nil
	}
}
