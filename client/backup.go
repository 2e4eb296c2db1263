package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// restoreChunk is how much of a backup travels in one message.
const restoreChunk = 256 << 10

// someNode returns the endpoint of a node that has just responded.
func (c *Client) someNode(ctx context.Context) (*endpoint, error) {
	o := &op{aboutNode: true}
	_, err := callUnary(ctx, c, "members", o, (*endpoint).Members, &carillonv1.MembersRequest{}, nil)
	return o.via, err
}

// streamError translates the error of a backup or restore stream. These are not retried.
func streamError(name string, kind, err error) error {
	if err = errorOf(err); retriable(err) {
		err = fmt.Errorf("%w: %w", kind, err)
	}
	return wrap(name, "", err)
}

// Backup writes the pending timers, paused timers and dead letters of all namespaces, as they were at one instant. It
// reports how many it has written to progress, if that is not nil. After an error the output is not a valid backup;
// ErrUnavailable means that another attempt may succeed.
func (c *Client) Backup(ctx context.Context, to io.Writer, progress func(done, timers int64)) error {
	return c.BackupWith(ctx, to, BackupOptions{Progress: progress})
}

// BackupOptions are those of BackupWith.
type BackupOptions struct {
	// IncludeTokens adds the access tokens: their rights and hashes, not their secrets.
	IncludeTokens bool
	// AllowPartial leaves out the shards that have no leader, where the backup would otherwise fail. The backup names
	// them, and carillon restore --check shows that.
	AllowPartial bool
	// Progress, if it is not nil, is told how many timers have been written.
	Progress func(done, timers int64)
}

// BackupWith is Backup with options.
func (c *Client) BackupWith(ctx context.Context, to io.Writer, o BackupOptions) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	e, err := c.someNode(ctx)
	if err != nil {
		return err
	}
	stream, err := e.Backup(ctx, &carillonv1.BackupRequest{IncludeTokens: o.IncludeTokens, AllowPartial: o.AllowPartial})
	for err == nil {
		var chunk *carillonv1.BackupChunk
		chunk, err = stream.Recv()
		if err != nil {
			break
		}
		if _, err := to.Write(chunk.Data); err != nil {
			return wrap("backup", "", err)
		}
		if o.Progress != nil {
			o.Progress(chunk.Done, chunk.Timers)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return streamError("backup", ErrUnavailable, err)
}

// RestoreOptions are those of Restore.
type RestoreOptions struct {
	// Hold keeps the timers from firing and changing until ReleaseRestore or AbortRestore. They can be read.
	Hold bool
}

// Restored describes a restored backup. Unless they are held, its timers fire once the change is carried out.
type Restored struct {
	ClusterChange
	// Paused counts the at-most-once timers that had fallen due. They may have fired already, so they are restored as
	// paused.
	Timers, Paused int64
	// Tokens counts the access tokens that were added.
	Tokens int
}

// Restore loads a backup into a cluster that has no timers, with any number of nodes and shards. It restores everything
// or nothing. After ErrUnknown the cluster may refuse writes until Restore is called again, or AbortRestore.
func (c *Client) Restore(ctx context.Context, from io.Reader, o RestoreOptions) (Restored, error) {
	pb, err := c.sendBackup(ctx, from, o.Hold, nil)
	return restoredOf(pb), err
}

func restoredOf(pb *carillonv1.RestoreResponse) Restored {
	return Restored{
		ClusterChange: ClusterChange{MapVersion: pb.GetMapVersion()},
		Timers:        pb.GetTimers(),
		Paused:        pb.GetPaused(),
		Tokens:        int(pb.GetTokens()),
	}
}

// MergeOptions are those of Merge.
type MergeOptions struct {
	// Namespace is the only one that is merged. Empty means all, whatever the client's namespace is.
	Namespace string
	// IncludeCancelled also brings back the timers that the cluster remembers as cancelled since the backup.
	IncludeCancelled bool
}

// Merged describes a merged backup. Restored counts what was added.
type Merged struct {
	Restored
	// Existing counts the timers and dead letters that the cluster has already. Finished counts the timers that it
	// remembers as fired, expired or dead since the backup, and Cancelled those that it remembers as cancelled.
	Existing, Finished, Cancelled int64
}

// Merge adds to a cluster that is in use what it lacks of a backup. It changes no timer that exists. The added timers
// can fire at once. After an error, what was added so far stays, and Merge can be called again.
func (c *Client) Merge(ctx context.Context, from io.Reader, o MergeOptions) (Merged, error) {
	if err := c.checkCanMerge(ctx); err != nil {
		return Merged{}, err
	}
	options := &carillonv1.MergeOptions{Namespace: o.Namespace, IncludeCancelled: o.IncludeCancelled}
	pb, err := c.sendBackup(ctx, from, false, options)
	return Merged{
		Restored:  restoredOf(pb),
		Existing:  pb.GetExisting(),
		Finished:  pb.GetFinished(),
		Cancelled: pb.GetCancelled(),
	}, err
}

// mergeLevel is the feature level from which every node knows merges.
const mergeLevel = 4

// checkCanMerge keeps a merge from an older node, which would ignore its options and restore the whole backup.
func (c *Client) checkCanMerge(ctx context.Context) error {
	status, err := c.Status(ctx)
	if err != nil || status.Level >= mergeLevel {
		return err
	}
	if status.ClusterID == "" {
		return wrap("merge", "", fmt.Errorf("%w: %s", ErrUnavailable, status.NotReady))
	}
	return wrap("merge", "", &InvalidError{
		Field: "feature level",
		Value: fmt.Sprint(status.Level),
		Limit: fmt.Sprintf("a merge needs %d: upgrade all nodes, and finalize the upgrade if it is held", mergeLevel),
	})
}

func (c *Client) sendBackup(
	ctx context.Context, from io.Reader, hold bool, merge *carillonv1.MergeOptions,
) (*carillonv1.RestoreResponse, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	e, err := c.someNode(ctx)
	if err != nil {
		return nil, err
	}
	stream, err := e.Restore(ctx)
	if err != nil {
		return nil, streamError("restore", ErrUnavailable, err)
	}
	for more := true; more; {
		data := make([]byte, restoreChunk)
		n, err := io.ReadFull(from, data)
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			return nil, wrap("restore", "", err)
		}
		sendErr := stream.Send(&carillonv1.RestoreRequest{Data: data[:n], Hold: hold, Merge: merge}) // CloseAndRecv has its cause
		more = sendErr == nil && err == nil
	}
	pb, err := stream.CloseAndRecv()
	if err != nil {
		return nil, streamError("restore", ErrUnknown, err)
	}
	return pb, nil
}

// ReleaseRestore lets the timers of a held restore fire.
func (c *Client) ReleaseRestore(ctx context.Context) (ClusterChange, error) {
	return changeOf(write(ctx, c, "release", "", (*endpoint).EndRestore, &carillonv1.EndRestoreRequest{}))
}

// AbortRestore deletes the timers of a restore that is held, or that was interrupted.
func (c *Client) AbortRestore(ctx context.Context) (ClusterChange, error) {
	return changeOf(write(ctx, c, "abort", "", (*endpoint).EndRestore, &carillonv1.EndRestoreRequest{Abort: true}))
}

// BackupStatus is the state of a cluster's scheduled backups.
type BackupStatus struct {
	// Destination is a directory, or the URL of S3-compatible storage.
	Destination string
	Every       time.Duration
	Encrypted   bool
	// Last is when the newest complete backup was taken; zero if there is none. LastNode finds it at LastLocation. Why a
	// backup has failed is among the status's Troubles.
	Last                   time.Time
	LastLocation, LastNode string
}

func backupStatusOf(pb *carillonv1.BackupStatus) *BackupStatus {
	if pb == nil {
		return nil
	}
	return &BackupStatus{
		Destination:  pb.Destination,
		Every:        pb.Every.AsDuration(),
		Encrypted:    pb.Encrypted,
		Last:         timeOf(pb.Last),
		LastLocation: pb.LastLocation,
		LastNode:     pb.LastNode,
	}
}
