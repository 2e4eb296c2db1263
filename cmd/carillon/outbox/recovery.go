package outbox

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// A cluster that replaces a lost one lacks the old timers until a backup is merged. A cancel that reached it earlier would
// find nothing, and the merge would bring the timer back. So the lease records which cluster the rows go to, and no relay
// gets it for another until the operator resumes the outbox.

// ResumeHint tells the operator how to end the wait.
const ResumeHint = "once the backup is merged or restored, run carillon outbox resume"

// State is what the database says about its outbox.
type State struct {
	// DefaultNamespace is that of the schema.
	DefaultNamespace string
	// RecordedCluster is the ID of the cluster that the rows are for. It is empty until a relay has recorded one.
	RecordedCluster string
	// ActiveRelay names the relay that has the lease. It is empty if none has.
	ActiveRelay string
	Backlog
}

// WaitsAt reports whether the rows are for another cluster than the given one.
func (s State) WaitsAt(cluster string) bool {
	return s.RecordedCluster != "" && s.RecordedCluster != cluster
}

// Admin is an operator's connection to an outbox. It needs the privileges of a relay, and is for one goroutine.
type Admin struct{ db database }

// NewAdmin checks connection settings, which are as in Config.Postgres. It connects to nothing yet.
func NewAdmin(postgres string) (*Admin, error) {
	config, err := parsePostgres(postgres)
	if err != nil {
		return nil, err
	}
	return &Admin{db: database{config: config}}, nil
}

// Close closes the connection.
func (a *Admin) Close() { a.db.close() }

// State reads the state of the outbox.
func (a *Admin) State(ctx context.Context) (State, error) {
	state, err := a.db.survey(ctx)
	if err != nil {
		return State{}, fmt.Errorf("read the outbox: %w", err)
	}
	return state, nil
}

// resumeSQL leaves a lease alone that is in use for a cluster. That cluster is not lost, so the operator has probably given
// the address of a wrong one.
const resumeSQL = `
UPDATE carillon.lease SET holder = $1 WHERE ` + recordedClusterSQL + ` = '' OR NOT (` + heldSQL + `)`

// Resume records that the rows are for a cluster, so that the relays which reach it go on. It can be repeated.
func (a *Admin) Resume(ctx context.Context, cluster string) error {
	var recorded, relay string
	err := a.db.transact(ctx, queryTimeout, func(batch *pgx.Batch) {
		batch.Queue(resumeSQL, holderOf("", cluster))
		batch.Queue(leaseStateSQL).QueryRow(func(row pgx.Row) error { return row.Scan(&recorded, &relay) })
	})
	switch {
	case err != nil:
		return fmt.Errorf("resume the outbox: %w", err)
	case recorded != cluster:
		return fmt.Errorf("resume the outbox for the cluster %s: the relay %s is still active for the cluster %s; "+
			"check --addr, or stop that relay", cluster, relay, recorded)
	}
	return nil
}
