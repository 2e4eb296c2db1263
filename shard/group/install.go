package group

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/group/snapstore"
)

// errOutdated ends the transfer of a snapshot that is of no use any more. Raft then sends its newest.
var errOutdated = errors.New("the snapshot has been replaced, and the log may not reach back to it")

// InstallSnapshot implements raft.Transport.
func (t *contactTransport) InstallSnapshot(
	id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse,
	data io.Reader,
) (err error) {
	if opened, ok := data.(*snapstore.Reader); ok && opened.AttachedDir() != "" {
		err = t.installAttached(id, target, args, resp, data)
	} else {
		err = t.Transport.InstallSnapshot(id, target, args, resp, data)
	}
	if err == nil {
		t.restored.Store(id, nil)
	}
	return err
}

// installAttached sends a snapshot that may take hours, unless the follower has it. Raft does not ask: it sends a
// snapshot again if the answer was lost, or if the follower has restored it only at a restart.
func (t *contactTransport) installAttached(
	id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse,
	data io.Reader,
) error {
	probe := &raft.AppendEntriesRequest{
		RPCHeader:    args.RPCHeader,
		Term:         args.Term,
		PrevLogEntry: args.LastLogIndex,
		PrevLogTerm:  args.LastLogTerm,
	}
	var answer raft.AppendEntriesResponse
	if err := t.AppendEntries(id, target, probe, &answer); err != nil {
		return err
	}
	if answer.Success || answer.Term > args.Term {
		*resp = raft.InstallSnapshotResponse{RPCHeader: answer.RPCHeader, Term: answer.Term, Success: answer.Success}
		return nil
	}
	t.r.retention.recordProgress(id, progress{term: args.Term, index: args.LastLogIndex})
	if t.r.snapshotIndex() > args.LastLogIndex { // the probe has waited for a node that was away
		return errOutdated
	}
	t.sending.Add(1)
	defer t.sending.Add(-1)
	stream := whileLogContinues{Reader: data, log: t.r.disk, index: args.LastLogIndex}
	return t.Transport.InstallSnapshot(id, target, args, resp, stream)
}

// whileLogContinues reads the snapshot of an index as long as the log goes on from there.
type whileLogContinues struct {
	io.Reader
	log   raft.LogStore
	index uint64
}

func (c whileLogContinues) Read(b []byte) (int, error) {
	if first, err := c.log.FirstIndex(); err == nil && first > c.index+1 {
		return 0, errOutdated
	}
	return c.Reader.Read(b)
}

// awaitsTransfer reports whether entries wait for a majority while a follower is being sent attached files. That follower
// answers joint heartbeats, and takes no entries.
func (r *replica) awaitsTransfer() bool {
	running := r.raft.Load()
	return r.transport.sending.Load() > 0 && running.CommitIndex() < running.LastIndex()
}

// setReceiving is told when attached files begin and end to come from the leader. Raft's loop does nothing else
// meanwhile, so a snapshot of this replica would wait for it, and with that the snapshots of the node's other groups.
func (n *snapshots) setReceiving(is bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.receiving = is
	if is && n.releaseSlot != nil {
		n.releaseSlot()
	}
}

func (n *snapshots) isReceiving() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.receiving
}
