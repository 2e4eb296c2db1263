package group

import (
	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/raftlib"
)

// maxVerifications bounds the calls of Raft's VerifyLeader that are not resolved.
//
// Raft's heartbeat goroutines put each future that they resolve into a channel of 64, and do not look at its shutdown
// meanwhile. With more futures than that, one of them blocks for ever once Raft's loop has ended, and so does the stop
// of the replica. Readers do not wait for the futures, since the joint heartbeats of a majority will do for them, so
// futures pile up while Raft's loop or its own heartbeats are slow.
const maxVerifications = 8

// verifications are the futures of VerifyLeader that are not resolved.
type verifications struct {
	slots   chan struct{} // holds one element for each
	futures chan raft.Future
}

func newVerifications() verifications {
	return verifications{
		slots:   make(chan struct{}, maxVerifications),
		futures: make(chan raft.Future, maxVerifications),
	}
}

// start calls VerifyLeader, unless too many calls are unresolved: then heartbeats are on their way anyway.
func (v verifications) start(running *raft.Raft) {
	select {
	case v.slots <- struct{}{}:
		v.futures <- running.VerifyLeader()
	default:
	}
}

// await frees the slots of the futures that are resolved, until quit is closed.
func (v verifications) await(quit chan struct{}) {
	for {
		select {
		case future := <-v.futures:
			raftlib.AbandonOn(future, quit)
			_ = future.Error() // a leader that was deposed learns it from Raft's state
			<-v.slots
		case <-quit:
			return
		}
	}
}
