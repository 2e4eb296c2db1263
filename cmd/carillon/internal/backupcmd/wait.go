package backupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

// A backup or a restore has no overall time limit, because it takes as long as there are timers. A cluster without
// leaders would therefore keep it waiting for ever. So --timeout bounds the wait for its start.

const (
	// explainTimeout bounds the call that asks why the cluster is not ready, after --timeout has passed.
	explainTimeout = time.Second
	// leaderPollInterval is how often the status is read while shards lack a leader.
	leaderPollInterval = 200 * time.Millisecond
)

// backUp writes a backup and reports its progress. The timeout bounds the wait for its first bytes.
func backUp(ctx context.Context, s *conn.Session, timeout time.Duration, options client.BackupOptions, to io.Writer) error {
	bounded, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	deadline := time.AfterFunc(timeout, func() { cancel(&conn.TimeoutError{After: timeout}) })
	defer deadline.Stop()

	report := s.Progress()
	options.Progress = func(done, total int64) {
		deadline.Stop()
		report("%s of %s timers", render.Thousands(done), render.Thousands(total))
	}
	err := s.BackupWith(bounded, to, options)
	if _, timedOut := errors.AsType[*conn.TimeoutError](context.Cause(bounded)); timedOut && err != nil {
		return notStartedError(ctx, s, timeout, "backup")
	}
	return err
}

// awaitLeaders waits until every shard has a leader, so that a restore can start.
func awaitLeaders(ctx context.Context, s *conn.Session, timeout time.Duration) error {
	deadline := time.Now().Add(timeout)
	for {
		status, err := s.Status(ctx)
		if err != nil || status.ShardsWithLeader == status.Shards {
			return err
		}
		if time.Now().After(deadline) {
			return notStartedError(ctx, s, timeout, "restore")
		}
		select {
		case <-time.After(leaderPollInterval):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// notStartedError reports that --timeout passed before the work started, with the reason that the cluster gives.
func notStartedError(ctx context.Context, s *conn.Session, timeout time.Duration, command string) error {
	ctx, cancel := context.WithTimeout(ctx, explainTimeout)
	defer cancel()
	status, _ := s.Status(ctx) // without an answer, the advice is general
	reason := cmp.Or(status.NotReady, "see carillon cluster status, or give a longer --timeout")
	return fmt.Errorf("start %s: %w: %w: %s",
		command, client.ErrUnavailable, &conn.TimeoutError{After: timeout}, render.Safe(reason))
}
