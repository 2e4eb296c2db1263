package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/client"
)

// Every relay, active or not, checks the database and the cluster. So a standby that could not take over says so in time.

const (
	checkPause = time.Second
	// checkShare stretches the pause after a slow check, so that counting a huge backlog takes at most one part in so many
	// of the time.
	checkShare = 20
	// clusterTimeout is longer than the SDK takes to give up on a silent node.
	clusterTimeout = 3 * time.Second
)

// dependency is something that a relay needs.
type dependency struct {
	name  string
	check func(context.Context) error
	// isMistake reports whether an error comes from the setup rather than from an outage.
	isMistake func(error) bool
	setUp     func(*Status, bool)
}

func (r *Relay) watchDatabase(ctx context.Context) error {
	db := &database{config: r.postgres, namespace: r.config.Namespace}
	defer db.close()
	markRead := sync.OnceFunc(func() { close(r.schemaRead) })
	return r.watch(ctx, dependency{
		name: "database",
		check: func(ctx context.Context) error {
			state, err := db.survey(ctx)
			if err != nil {
				return err
			}
			r.update(func(s *Status) {
				state.RecordedCluster = cmp.Or(state.RecordedCluster, s.RecordedCluster)
				s.State = state
			})
			markRead()
			return nil
		},
		isMistake: isDatabaseMistake,
		setUp:     func(s *Status, up bool) { s.DatabaseUp = up },
	})
}

func (r *Relay) watchCluster(ctx context.Context) error {
	select {
	case <-r.schemaRead: // the token is checked against the schema's default namespace
	case <-ctx.Done():
		return nil
	}
	probe := &clusterProbe{config: r.config.Cluster}
	defer probe.close()
	return r.watch(ctx, dependency{
		name: "cluster",
		check: func(ctx context.Context) error {
			err := probe.check(ctx, r.Status().DefaultNamespace)
			r.update(func(s *Status) {
				s.Cluster = probe.id
				s.RecordedCluster = cmp.Or(s.RecordedCluster, probe.id)
			})
			return err
		},
		isMistake: func(err error) bool {
			_, denied := errors.AsType[*client.DeniedError](err)
			_, invalid := errors.AsType[*client.InvalidError](err)
			return denied || invalid
		},
		setUp: func(s *Status, up bool) { s.ClusterUp = up },
	})
}

// watch checks a dependency until the context ends. It gives up only at a mistake before the first success. After that
// even a wrong password is waited out, because somebody may be changing it.
func (r *Relay) watch(ctx context.Context, d dependency) error {
	everUp, up := false, false
	for {
		began := time.Now()
		err := d.check(ctx)
		pause := checkPause
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && !everUp && d.isMistake(err):
			return fmt.Errorf("check the %s: %w", d.name, err)
		case err != nil:
			r.warn(d.name+" unavailable", "error", err)
		case !up:
			r.config.Logger.Info(d.name + " available")
		default:
			pause = min(max(pause, checkShare*time.Since(began)), 30*time.Second)
		}
		up = err == nil
		everUp = everUp || up
		r.update(func(s *Status) { d.setUp(s, up) })
		if !sleep(ctx, pause) {
			return nil
		}
	}
}
