// Package resources refuses new timers before the memory or the disk of a node runs out.
//
// A node that has used its last byte can no longer fire, ack or cancel the timers that it has accepted, because those
// need space too. So a Guard watches both and declares a shortage early. Every replica of a shard stores what its leader
// accepts, so the leader must refuse while the node of any replica is short. The nodes tell each other by gossip.
//
// Invariants:
//   - A shortage refuses growth only. It ends by itself once there is enough again.
//   - Disk space is freed without waiting for writes, which a full disk refuses.
//
// Goroutines: Run watches the memory itself, and waits for three more. They watch the disk, measure the replicas and
// compact the logs.
package resources
