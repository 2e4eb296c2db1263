package group

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/raftlib"
)

// LogPosition is how far a replica has come, as its disk says: its term, and the last entry of its log or snapshot.
type LogPosition struct{ Term, LastTerm, LastIndex uint64 }

// Reaches reports whether a log goes at least as far as the other, in the sense of elections.
func (s LogPosition) Reaches(other LogPosition) bool {
	return s.LastTerm > other.LastTerm || s.LastTerm == other.LastTerm && s.LastIndex >= other.LastIndex
}

// Join is the position of the longer log, with the greater term.
func (s LogPosition) Join(other LogPosition) LogPosition {
	furthest := s
	if !s.Reaches(other) {
		furthest = other
	}
	furthest.Term = max(s.Term, other.Term)
	return furthest
}

// LogPosition reads it. It may be asked for whether Raft runs or not.
func (s *Stores) LogPosition() (LogPosition, error) {
	term, err := s.Stable.GetUint64([]byte(raftlib.KeyCurrentTerm))
	if err != nil && !raftlib.IsKeyNotFound(err) {
		return LogPosition{}, fmt.Errorf("read the term: %w", err)
	}
	last, err := s.Log.LastIndex()
	if err != nil {
		return LogPosition{}, fmt.Errorf("read the end of the log: %w", err)
	}
	position := LogPosition{Term: term}
	if last > 0 {
		var entry raft.Log
		if err := s.Log.GetLog(last, &entry); err != nil {
			return LogPosition{}, fmt.Errorf("read entry %d: %w", last, err)
		}
		position.LastTerm, position.LastIndex = entry.Term, entry.Index
	}
	snapshots, err := s.Snapshots.List()
	if err != nil {
		return LogPosition{}, fmt.Errorf("list snapshots: %w", err)
	}
	if len(snapshots) > 0 && snapshots[0].Index > position.LastIndex {
		position.LastTerm, position.LastIndex = snapshots[0].Term, snapshots[0].Index
	}
	return position, nil
}

// Voters are the voters of the latest configuration on the disk. It reads the log since the last snapshot.
func (s *Stores) Voters() ([]string, error) {
	snapshots, err := s.Snapshots.List()
	if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	var latest raft.Configuration
	from, err := s.Log.FirstIndex()
	if err != nil {
		return nil, fmt.Errorf("read the start of the log: %w", err)
	}
	if len(snapshots) > 0 {
		latest, from = snapshots[0].Configuration, max(from, snapshots[0].Index+1)
	}
	last, err := s.Log.LastIndex()
	if err != nil {
		return nil, fmt.Errorf("read the end of the log: %w", err)
	}
	for ; from > 0 && from <= last; from++ {
		var entry raft.Log
		if err := s.Log.GetLog(from, &entry); err != nil {
			return nil, fmt.Errorf("read entry %d: %w", from, err)
		}
		if entry.Type == raft.LogConfiguration {
			latest = raft.DecodeConfiguration(entry.Data)
		}
	}
	return voters(latest.Servers), nil
}

// Voters are the voters of the latest configuration, as Raft knows it; none before Run.
func (r *replica) Voters() []string { return voters(r.servers()) }

func voters(servers []raft.Server) []string {
	var voters []string
	for _, server := range servers {
		if server.Suffrage == raft.Voter {
			voters = append(voters, string(server.ID))
		}
	}
	return voters
}

// WithholdVotesThrough gives the votes of all terms up to this one away, to the replica itself: it may have given them
// to another, and forgotten it. Raft must not run.
func (s *Stores) WithholdVotesThrough(term uint64, self string) error {
	if err := s.Stable.SetUint64([]byte(raftlib.KeyVoteTerm), term); err != nil {
		return fmt.Errorf("write a vote: %w", err)
	}
	if err := s.Stable.Set([]byte(raftlib.KeyVoteCandidate), []byte(self)); err != nil {
		return fmt.Errorf("write a vote: %w", err)
	}
	if err := s.Stable.SetUint64([]byte(raftlib.KeyCurrentTerm), term); err != nil {
		return fmt.Errorf("write the term: %w", err)
	}
	return nil
}

// WithholdOwnVote keeps a replica from voting for itself while its log ends before a minimum. Its transport cannot: as
// it catches up it may pass a configuration in which it was the only voter, and asks nobody. The stores are those of
// Files, and Raft must not run.
func (s *Stores) WithholdOwnVote(self string, minimum LogPosition) {
	s.Stable.(*guardedLog).checkVote = func(candidate string) error {
		if candidate != self {
			return nil
		}
		own, err := s.LogPosition()
		if err == nil && !own.Reaches(minimum) {
			err = errors.New("the log has not reached its minimum position")
		}
		return err
	}
}

// RaiseTerm makes the term at least so high, as the message of a candidate might. Raft must not run.
func (s *Stores) RaiseTerm(term uint64) error {
	if term == 0 {
		return nil
	}
	if own, err := s.LogPosition(); err != nil || own.Term >= term {
		return err
	}
	return s.Stable.SetUint64([]byte(raftlib.KeyCurrentTerm), term)
}

// Files are what the replica keeps on disk, to be read. Before Run they may be written, too.
func (r *replica) Files() *Stores {
	return &Stores{Log: r.disk, Stable: r.disk, Snapshots: r.stores.Snapshots}
}
