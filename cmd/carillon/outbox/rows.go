package outbox

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
)

// This file reads the outbox, and writes down what became of its rows.

// The operations of a row.
const (
	opSchedule = "schedule"
	opTouch    = "touch"
	opCancel   = "cancel"
)

// operation is what the application has asked for in one row.
type operation struct {
	kind string
	body string
	// age is how long before the read the row was written.
	age time.Duration
}

// row is the first row of its key.
type row struct {
	key, seq      int64
	namespace, id string
	requestID     string
	attempts      int
	readAt        time.Time
	operation
	// next is the key's second row, or nil.
	next *operation
	// committedWithNext is true if one transaction has written both rows.
	committedWithNext bool
	// cancelled is true if a later row of the timer is a cancel.
	cancelled bool
	// locked is true if an open transaction has locked, changed or deleted the row.
	locked bool
}

func (r *row) size() int {
	if r.next == nil {
		return len(r.body)
	}
	return len(r.body) + len(r.next.body)
}

// maxReadBytes bounds the bodies that one query returns.
const maxReadBytes = 8 << 20

// forceIndexes is needed because the statistics of a queue are always out of date. They mostly say that the table is
// empty, and a plan for an empty table takes quadratic time on a backlog.
const forceIndexes = `
SELECT set_config(name, 'off', true) FROM unnest('{enable_seqscan,enable_bitmapscan,enable_sort}'::text[]) name`

// unlockedSQL holds for the row "candidate" unless another transaction has locked it. Only a row with an xmax can be locked,
// which spares the others the write of a trial.
const unlockedSQL = `(candidate.xmax = 0 OR EXISTS (
	SELECT FROM carillon.outbox WHERE key = candidate.key AND seq = candidate.seq FOR UPDATE SKIP LOCKED
))`

// firstRowsSQL returns the first two rows of each key that a query (%s) chooses. That query also says how many rows it has
// looked at for each key.
const firstRowsSQL = `
SELECT * FROM (
	SELECT chosen.seen, first.key, first.seq, first.namespace, first.id, first.request_id::text, first.attempts,
		first.operation, coalesce(first.body, ''), extract(epoch FROM statement_timestamp() - first.created_at)::float8,
		second.operation, coalesce(second.body, ''),
		coalesce(extract(epoch FROM statement_timestamp() - second.created_at)::float8, 0),
		coalesce(first.transaction_id = second.transaction_id, false),
		first.seq < coalesce((
			SELECT seq FROM carillon.outbox WHERE operation = 'cancel' AND namespace = first.namespace AND id = first.id
			ORDER BY seq DESC LIMIT 1
		), 0),
		NOT first.unlocked,
		sum(coalesce(octet_length(first.body), 0) + coalesce(octet_length(second.body), 0))
			OVER (ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS bytes_before
	FROM (%s) chosen (key, seen)
	JOIN LATERAL (
		SELECT *, ` + unlockedSQL + ` AS unlocked FROM carillon.outbox candidate WHERE key = chosen.key ORDER BY seq LIMIT 1
	) first ON true
	LEFT JOIN LATERAL (
		SELECT * FROM carillon.outbox WHERE key = first.key AND seq > first.seq ORDER BY seq LIMIT 1
	) second ON true
) found WHERE coalesce(bytes_before, 0) < %d`

const givenKeysSQL = `SELECT unnest($1::bigint[]), 1`

// newKeysSQL starts at the lowest row each time. A cursor would miss a slow transaction that commits a lower number behind it.
const newKeysSQL = `
SELECT key, count(*) FROM (
	SELECT key, seq FROM carillon.outbox candidate
	WHERE retry_at IS NULL AND key NOT IN (SELECT unnest($1::bigint[])) AND namespace <> ALL ($2::text[])
		AND ` + unlockedSQL + `
	ORDER BY seq LIMIT $3
) lowest GROUP BY key ORDER BY min(seq)`

// waitingKeysSQL takes from each namespace in turn, so that a million rows of a full namespace delay no other's retry.
const waitingKeysSQL = `
WITH RECURSIVE namespaces (name) AS (
	SELECT ''::text
	UNION ALL
	SELECT (SELECT namespace FROM carillon.outbox WHERE retry_at IS NOT NULL AND namespace > name ORDER BY namespace LIMIT 1)
	FROM namespaces WHERE name IS NOT NULL
)
SELECT key, count(*) FROM (
	SELECT key, turn FROM namespaces, LATERAL (
		SELECT key, row_number() OVER (ORDER BY retry_at ROWS UNBOUNDED PRECEDING) AS turn FROM carillon.outbox candidate
		WHERE namespace = name AND retry_at <= now() AND key NOT IN (SELECT unnest($1::bigint[])) AND ` + unlockedSQL + `
		ORDER BY retry_at LIMIT $3
	) due
	WHERE name <> ALL ($2::text[]) ORDER BY turn LIMIT $3
) chosen GROUP BY key ORDER BY min(turn)`

// page is the result of one query.
type page struct {
	rows []*row
	// seen counts the rows for which the keys were chosen.
	seen  int
	bytes int
}

// full reports whether the query has left rows out, because of its limit or of their size.
func (p *page) full(limit int) bool { return p.seen >= limit || p.bytes >= maxReadBytes }

func (p *page) queue(batch *pgx.Batch, keysSQL string, args ...any) {
	batch.Queue(fmt.Sprintf(firstRowsSQL, keysSQL, maxReadBytes), args...).Query(func(rows pgx.Rows) error {
		readAt := time.Now() // after the database has taken the ages, so no row seems older than it is
		for rows.Next() {
			r := &row{readAt: readAt}
			var seen int
			var age, nextAge float64
			var nextKind *string
			var nextBody string
			err := rows.Scan(&seen, &r.key, &r.seq, &r.namespace, &r.id, &r.requestID, &r.attempts,
				&r.kind, &r.body, &age, &nextKind, &nextBody, &nextAge, &r.committedWithNext, &r.cancelled, &r.locked, nil)
			if err != nil {
				return err
			}
			r.age = max(0, seconds(age))
			if nextKind != nil {
				r.next = &operation{kind: *nextKind, body: nextBody, age: max(0, seconds(nextAge))}
			}
			p.rows = append(p.rows, r)
			p.seen += seen
			p.bytes += r.size()
		}
		return rows.Err()
	})
}

// selection says what to read.
type selection struct {
	// keys are read whatever the rest says.
	keys []int64
	// newRows and waitingRows say how many rows of each sort to look at; 0 means none.
	newRows, waitingRows int
	// The rows of skipKeys and skipNamespaces are passed over.
	skipKeys       []int64
	skipNamespaces []string
}

// pages are the results of a selection. A key can be in more than one.
type pages struct{ given, new, waiting page }

func (db *database) read(ctx context.Context, s selection) (*pages, error) {
	// A nil slice would be NULL, which no row differs from.
	skipKeys := append([]int64{}, s.skipKeys...)
	skipNamespaces := append([]string{}, s.skipNamespaces...)
	found := &pages{}
	err := db.transact(ctx, queryTimeout, func(batch *pgx.Batch) {
		batch.Queue(forceIndexes)
		if len(s.keys) > 0 {
			found.given.queue(batch, givenKeysSQL, s.keys)
		}
		if s.newRows > 0 {
			found.new.queue(batch, newKeysSQL, skipKeys, skipNamespaces, s.newRows)
		}
		if s.waitingRows > 0 {
			found.waiting.queue(batch, waitingKeysSQL, skipKeys, skipNamespaces, s.waitingRows)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("read rows: %w", err)
	}
	return found, nil
}

// The next statements pass over a row that somebody has locked, because all other rows would wait with it. If it outlasts
// that transaction, it is sent again.

const refuseSQL = `
INSERT INTO carillon.refusals (request_id, namespace, id, operation, body, created_at, reason, message)
SELECT request_id, namespace, id, operation, body, created_at, reason, message
FROM unnest($1::bigint[], $2::bigint[], $3::text[], $4::text[]) refused (key, seq, reason, message),
	LATERAL (SELECT * FROM carillon.outbox WHERE key = refused.key AND seq = refused.seq FOR UPDATE SKIP LOCKED) found
ON CONFLICT DO NOTHING`

// deleteSQL also compares the request ID, because the numbers begin again if the table is created anew.
const deleteSQL = `
DELETE FROM carillon.outbox WHERE ctid = ANY (ARRAY(
	SELECT (
		SELECT ctid FROM carillon.outbox WHERE key = done.key AND seq = done.seq AND request_id = done.request_id
		FOR UPDATE SKIP LOCKED
	)
	FROM unnest($1::bigint[], $2::bigint[], $3::uuid[]) done (key, seq, request_id)
))`

// deferSQL makes all rows of some keys wait, from 0.25 s up to 4 s. $2 has the errors by key.
const deferSQL = `
UPDATE carillon.outbox
SET retry_at = clock_timestamp() + make_interval(secs => 0.25 * 2 ^ least(attempts, 4)),
	attempts = attempts + 1,
	last_error = $2::jsonb ->> key::text
WHERE ctid = ANY (ARRAY(
	SELECT ctid FROM carillon.outbox WHERE key = ANY ($1::bigint[]) AND coalesce(retry_at, now()) <= now()
	FOR UPDATE SKIP LOCKED
))`

// settle deletes the rows that are applied, moves those that are refused, and makes the others wait.
func (db *database) settle(ctx context.Context, outcomes []outcome) error {
	var doneKeys, doneSeqs, refusedKeys, refusedSeqs, deferredKeys []int64
	var doneRequests, reasons, messages []string
	lastErrors := map[int64]string{}
	for _, o := range outcomes {
		if o.result == deferred {
			deferredKeys = append(deferredKeys, o.key)
			lastErrors[o.key] = storable(o.err)
			continue
		}
		doneKeys = append(doneKeys, o.key)
		doneSeqs = append(doneSeqs, o.seq)
		doneRequests = append(doneRequests, o.requestID)
		if o.result == refused {
			refusedKeys = append(refusedKeys, o.key)
			refusedSeqs = append(refusedSeqs, o.seq)
			reasons = append(reasons, reasonOf(o.err))
			messages = append(messages, storable(o.err))
		}
	}
	errorsJSON, err := json.Marshal(lastErrors)
	if err != nil {
		return fmt.Errorf("settle rows: %w", err)
	}
	err = db.transact(ctx, queryTimeout, func(batch *pgx.Batch) {
		batch.Queue(forceIndexes)
		if len(refusedKeys) > 0 {
			batch.Queue(refuseSQL, refusedKeys, refusedSeqs, reasons, messages)
		}
		if len(doneKeys) > 0 {
			batch.Queue(deleteSQL, doneKeys, doneSeqs, doneRequests)
		}
		if len(deferredKeys) > 0 {
			batch.Queue(deferSQL, deferredKeys, string(errorsJSON))
		}
	})
	if err != nil {
		return fmt.Errorf("settle rows: %w", err)
	}
	return nil
}

// storable returns the text of an error in printable ASCII. A character that the database's encoding lacks would fail the
// transaction, and so hold up all rows.
func storable(err error) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, err.Error())
}
