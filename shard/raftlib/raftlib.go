// Package raftlib names what Carillon relies on in hashicorp/raft, and the library does not promise: private keys, texts
// of errors and log lines, statistics and the insides of futures. No other package spells these.
//
// Each name has a test against the real library, so an upgrade that changes one fails here and not in a cluster.
// docs/internals/raft-library.md lists them with their tests, and also the library's behaviour that other packages work
// around. The package has no state and starts no goroutine.
package raftlib

import (
	"errors"
	"fmt"
	"io"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

// AuditedVersion is the version of hashicorp/raft against whose source this file and the workarounds were checked.
const AuditedVersion = "v1.8.0"

// The keys under which Raft keeps its term and its last vote in the stable store. They are part of our formats, too.
const (
	KeyCurrentTerm   = "CurrentTerm"
	KeyVoteTerm      = "LastVoteTerm"
	KeyVoteCandidate = "LastVoteCand"
)

// StableKeys returns all keys that Raft writes to the stable store.
func StableKeys() []string { return []string{KeyCurrentTerm, KeyVoteTerm, KeyVoteCandidate} }

// ErrKeyNotFound is what a stable store returns for a key that was never set. Raft compares its text, so it must not be
// wrapped.
var ErrKeyNotFound = errors.New("not found")

// IsKeyNotFound reports whether a stable store lacks a key. It compares the text as Raft does, because each store has
// its own error.
func IsKeyNotFound(err error) bool { return err != nil && err.Error() == ErrKeyNotFound.Error() }

// MissingEntry returns the error of a recovered panic of raft.NewRaft if the log lacks an entry after the snapshot. It
// returns nil for any other value.
func MissingEntry(recovered any) error {
	if err, _ := recovered.(error); errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	return nil
}

// LastTerm is the term of the last entry in Raft's log or snapshot.
func LastTerm(r *raft.Raft) uint64 {
	stats := r.Stats()
	return max(number(stats, "last_log_term"), number(stats, "last_snapshot_term"))
}

// SnapshotIndex is the index of Raft's last snapshot, or 0 if there is none.
func SnapshotIndex(r *raft.Raft) uint64 { return number(r.Stats(), "last_snapshot_index") }

// number reads a value that Raft tells as text only. It panics if there is none, which takes another version of the
// library: to go on with 0 would misjudge candidates and never cut the log.
func number(stats map[string]string, key string) uint64 {
	n, err := strconv.ParseUint(stats[key], 10, 64)
	if err != nil {
		panic(fmt.Sprintf("raftlib: Raft's statistics have no number %q, unlike in %s: %v", key, AuditedVersion, err))
	}
	return n
}

// Never is a timeout that does not end. It does not overflow when Raft adds up to as much again at random.
const Never = time.Duration(math.MaxInt64 / 4)

// IsHeartbeat reports whether a request is one of Raft's heartbeats, which carry no more than a term and a leader.
func IsHeartbeat(r *raft.AppendEntriesRequest) bool {
	return len(r.Entries) == 0 && r.PrevLogEntry == 0 && r.PrevLogTerm == 0 && r.LeaderCommitIndex == 0
}

// NoFuture is what a pipeline returns for a request that it drops or defers. Raft ignores the future that it is
// returned, and reads only those from the pipeline's Consumer.
func NoFuture() raft.AppendFuture { return nil }

// AbandonOn makes the Error method of a future of VerifyLeader return when quit is closed. Raft never resolves the
// futures that it has not taken up at its shutdown. They have an exported field for that, which VerifyLeader leaves
// unset, but no exported type.
func AbandonOn(future raft.Future, quit chan struct{}) {
	if value := reflect.ValueOf(future); value.Kind() == reflect.Pointer {
		value.Elem().FieldByName("ShutdownCh").Set(reflect.ValueOf(quit))
	}
}

// StoreReader returns the snapshot store's own reader behind the one that Raft passes to FSM.Restore, or nil if the
// reader is not Raft's.
func StoreReader(restored io.ReadCloser) io.ReadCloser {
	if wrapper, ok := restored.(raft.ReadCloserWrapper); ok {
		return wrapper.WrappedReadCloser()
	}
	return nil
}

// NewSnapshotMeta describes a new snapshot as Raft's own stores do. It borrows Raft's store in memory, because no
// exported function checks the version, makes the ID and encodes the field Peers.
func NewSnapshotMeta(
	version raft.SnapshotVersion, index, term uint64, c raft.Configuration, configurationIndex uint64, t raft.Transport,
) (*raft.SnapshotMeta, error) {
	store := raft.NewInmemSnapshotStore()
	if _, err := store.Create(version, index, term, c, configurationIndex, t); err != nil {
		return nil, err
	}
	list, err := store.List()
	if err != nil {
		return nil, err
	}
	return list[0], nil
}

// ParseSnapshotID reads the ID that Raft gives to a snapshot: its term, its index and a time in milliseconds.
func ParseSnapshotID(id string) (meta *raft.SnapshotMeta, ok bool) {
	meta = &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, ID: id}
	var millis uint64
	_, err := fmt.Sscanf(id, "%d-%d-%d", &meta.Term, &meta.Index, &millis)
	return meta, err == nil && id == fmt.Sprintf("%d-%d-%d", meta.Term, meta.Index, millis)
}

// LogPrefix comes before each of Raft's messages in a node's log.
const LogPrefix = "raft: "

// Messages of Raft that the simulation looks for in a node's log.
const (
	LogCandidate         = LogPrefix + "entering candidate state"
	LogVoteGranted       = LogPrefix + "vote granted" // by the candidate, with the attributes "from" and "term"
	LogSuffixCleared     = LogPrefix + "clearing log suffix"
	LogSnapshotTaken     = LogPrefix + "snapshot complete up to"
	LogSnapshotInstalled = LogPrefix + "Installed remote snapshot"
)

// routineErrors are how those messages begin that IsRoutineError reports.
var routineErrors = []string{
	"failed to heartbeat to",
	"failed to appendEntries to",
	"failed to make requestVote RPC",
	"failed to pipeline appendEntries",
	"failed to start pipeline replication to",
	"peer has newer term",
}

// IsRoutineError reports whether an error that Raft logs is about a peer that does not answer, or has a later term.
// Raft logs several of these a second, for each group, as long as a node is down.
func IsRoutineError(message string) bool {
	return slices.ContainsFunc(routineErrors, func(start string) bool { return strings.HasPrefix(message, start) })
}

// IsTransferGoroutine reports whether the stack trace of a goroutine is that of a leadership transfer. Raft's leader
// loop starts goroutines for nothing else.
func IsTransferGoroutine(stack string) bool {
	return strings.Contains(stack, "created by github.com/hashicorp/raft.(*Raft).leaderLoop")
}
