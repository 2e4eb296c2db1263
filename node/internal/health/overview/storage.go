package overview

import (
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// addStorage adds the timers of a replica, whose report may be nil.
func addStorage(sum *carillonv1.TimerStorage, replica *logv1.ReplicaReport) {
	// An older version tells only how many are pending, and has all of them in memory.
	sum.InMemory += max(replica.GetInMemory(), replica.GetPending()-replica.GetOnDisk())
	sum.OnDisk += replica.GetOnDisk()
	sum.DiskBytes += replica.GetDiskBytes()
}

// storageOf adds up the replicas of a node. It is nil without a report.
func storageOf(report *logv1.NodeReport) *carillonv1.TimerStorage {
	if report == nil {
		return nil
	}
	sum := &carillonv1.TimerStorage{}
	for _, replica := range report.Replicas {
		addStorage(sum, replica)
	}
	return sum
}
