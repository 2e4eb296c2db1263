package group

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// ranking orders a leader's followers by how far they have flushed its log, and equals by who got there first. It
// tells which followers a majority needs, and which are spare. A wrong answer costs time and nothing else.
type ranking struct {
	mu sync.Mutex
	// followers are those that have answered in term, the foremost first. Both are guarded by mu.
	term      uint64
	followers []rankedFollower
}

type rankedFollower struct {
	id      raft.ServerID
	flushed uint64
}

// recordProgress takes down how far a follower has flushed the log.
func (k *ranking) recordProgress(id raft.ServerID, reached progress) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if reached.term < k.term {
		return
	}
	if reached.term > k.term {
		k.term, k.followers = reached.term, nil
	}
	at := k.rankOf(id)
	if at < 0 {
		at = len(k.followers)
		k.followers = append(k.followers, rankedFollower{id: id})
	}
	k.followers[at].flushed = max(k.followers[at].flushed, reached.index)
	for ; at > 0 && k.followers[at].flushed > k.followers[at-1].flushed; at-- {
		k.followers[at], k.followers[at-1] = k.followers[at-1], k.followers[at]
	}
}

// forget stops counting on a follower, until it answers again.
func (k *ranking) forget(id raft.ServerID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if at := k.rankOf(id); at >= 0 {
		k.followers = slices.Delete(k.followers, at, at+1)
	}
}

// isSpare reports whether the leader and the followers that rank before this one are a majority of the voters.
func (k *ranking) isSpare(id, leader raft.ServerID, term uint64, servers []raft.Server) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	rank := k.rankOf(id)
	if term != k.term || rank < 0 {
		return false
	}
	voters, before := 0, 0
	for _, server := range servers {
		if server.Suffrage != raft.Voter {
			continue
		}
		voters++
		if other := k.rankOf(server.ID); server.ID == leader || other >= 0 && other < rank {
			before++
		}
	}
	return before > voters/2
}

// rankOf is -1 for a follower that has not answered. Called with mu held.
func (k *ranking) rankOf(id raft.ServerID) int {
	return slices.IndexFunc(k.followers, func(f rankedFollower) bool { return f.id == id })
}
