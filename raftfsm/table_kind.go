package raftfsm

import (
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// The table holds more than timers. The other records lie beside them, so that snapshots, the state hash and splits carry
// them without knowing of them. A record's kind is encoded in the namespace under which it is stored, with bytes that no
// client's namespace can have. Those bytes are part of the released formats, and only this file knows them.
//
// For the tenant shop:
//
//	kind              stored namespace    ID           described in
//	timerRecord       shop                the timer's
//	deadLetterRecord  \x00shop            letterKey    cmd_dead.go
//	receiptRecord     \x01shop            the timer's  table_siderecords.go
//	undoCopyRecord    \x01shop/JOB        the timer's  cmd_undo.go
//	keyUseRecord      \x01shop//QUEUE     the key      cmd_keyuse.go
//	standInRecord     \x01shop/sent       the timer's  cmd_sent.go
//	goneLetterRecord  \x01shop/purged     the timer's  cmd_merge.go
//	                  \x01shop/redriven
//
// All that begin with \x01 are side records: they are never armed, and their next due time is when they are dropped.

// recordKind is what a record of the table stands for.
type recordKind uint8

const (
	timerRecord recordKind = iota
	deadLetterRecord
	receiptRecord
	undoCopyRecord
	keyUseRecord
	standInRecord
	goneLetterRecord
)

const (
	deadLetterMark = "\x00"
	sideRecordMark = "\x01"

	// These follow the slash in place of the name of a job. No job has one of these names, or one that begins with a slash.
	keyUseSuffix   = "/"
	standInSuffix  = "sent"
	purgedSuffix   = "purged"
	redrivenSuffix = "redriven"
)

// kindOf reads the kind from a stored namespace.
func kindOf(namespace string) recordKind {
	switch {
	case strings.HasPrefix(namespace, deadLetterMark):
		return deadLetterRecord
	case !strings.HasPrefix(namespace, sideRecordMark):
		return timerRecord
	}
	switch _, suffix, hasSuffix := strings.Cut(namespace, "/"); {
	case !hasSuffix:
		return receiptRecord
	case strings.HasPrefix(suffix, keyUseSuffix):
		return keyUseRecord
	case suffix == standInSuffix:
		return standInRecord
	case suffix == purgedSuffix || suffix == redrivenSuffix:
		return goneLetterRecord
	}
	return undoCopyRecord
}

func (k recordKind) isSideRecord() bool { return k != timerRecord && k != deadLetterRecord }

func (p *profile) kind() recordKind { return kindOf(p.namespace) }

// isTimer, isDeadLetter and isSideRecord are short cuts that look at one byte, for loops over all records.
func (p *profile) isTimer() bool      { return !p.isDeadLetter() && !p.isSideRecord() }
func (p *profile) isDeadLetter() bool { return p.namespace[0] == deadLetterMark[0] }
func (p *profile) isSideRecord() bool { return p.namespace[0] == sideRecordMark[0] }

// TenantOf is the client's namespace to which a stored one belongs.
func TenantOf(namespace string) string {
	if kindOf(namespace) == timerRecord {
		return namespace
	}
	tenant, _, _ := strings.Cut(namespace[1:], "/")
	return tenant
}

// TimerOf names the timer by which a record of a backup is placed: a dead letter lies where its timer did.
func TimerOf(r *logv1.Record) (namespace, id string) {
	if dead := r.Timer.Extra.GetDead(); dead != nil {
		return strings.TrimPrefix(r.Timer.Namespace, deadLetterMark), dead.Id
	}
	return r.Timer.Namespace, r.Timer.Id
}

// These return the stored namespace of each kind.
func deadLetterNamespace(tenant string) string    { return deadLetterMark + tenant }
func receiptNamespace(tenant string) string       { return sideRecordMark + tenant }
func keyUseNamespace(tenant, queue string) string { return JobNamespace(tenant, keyUseSuffix+queue) }
func standInNamespace(tenant string) string       { return JobNamespace(tenant, standInSuffix) }
func purgedNamespace(tenant string) string        { return JobNamespace(tenant, purgedSuffix) }
func redrivenNamespace(tenant string) string      { return JobNamespace(tenant, redrivenSuffix) }

// JobNamespace is where the undo copies of a job lie, for List and Usage.
func JobNamespace(tenant, job string) string { return sideRecordMark + tenant + "/" + job }

// kindOfExtra is the kind of record that has an extra part. Snapshots and imports are checked against it.
func kindOfExtra(x *logv1.Extra) recordKind {
	switch {
	case x.GetBefore() != nil: // it may be the copy of a dead letter
		return undoCopyRecord
	case x.GetKeyUsedMs() != 0:
		return keyUseRecord
	case x.GetAwaitsAnswer():
		return standInRecord
	case x.GetGoneLetters() != nil:
		return goneLetterRecord
	case x.GetReceipt() != nil:
		return receiptRecord
	case x.GetDead() != nil:
		return deadLetterRecord
	}
	return timerRecord
}

// webhookMark begins the name of the queue in which the timers of webhooks are stored. The origin of the URL follows: its
// scheme, host and port. All that is kept per queue, such as limits and metrics, is thereby kept per host. No client can
// write NUL, so the name cannot clash.
const webhookMark = "\x00"

// MaxOriginBytes bounds the origin of a webhook.
const MaxOriginBytes = MaxQueueBytes - len(webhookMark)

// WebhookQueue is the stored queue of the webhooks of an origin.
func WebhookQueue(origin string) string { return webhookMark + origin }

// IsWebhookQueue reports whether a stored queue is a WebhookQueue.
func IsWebhookQueue(queue string) bool { return strings.HasPrefix(queue, webhookMark) }

// PublicQueue is the name under which clients see a stored queue: of webhooks, their origin.
func PublicQueue(queue string) string { return strings.TrimPrefix(queue, webhookMark) }
