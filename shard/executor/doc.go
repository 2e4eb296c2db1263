// Package executor fires due timers. It owns the timing wheels of many shards, and dispatches what is due, in order and
// under a lease. The Table keeps the timers, and the Deliverer carries them to consumers.
//
// A due timer leaves the wheel (step.go) and waits in the ready list of its queue (ready.go). The Deliverer is told,
// and calls Take when a consumer has credit (take.go). Take asks the queue's Throttle for a permit (throttle.go,
// permits.go) and the Table for its verdict (verdicts.go), and starts the lease. A long backlog lies on disk, and a Take that
// empties the ready list demands the next part of it (backlog.go).
//
// Invariants:
//
//  1. A timer in the table is always in the wheel, or an op that will put it there is in the feed. The step that takes
//     a slot out of the wheel arms it again, and only an op (from a Complete, Cancel, Retry or Restore) takes it away.
//     So no crash, lost answer, full stream or lost leadership can strand a timer.
//  2. If a slot is in the wheel at another time than its due time, the executor has a state for it: ready, in flight or
//     locked. A change of epoch makes all such slots due again.
//  3. Nothing is dispatched before it is due, neither by the wall clock as it was read for the dispatch nor by service
//     time (clock.go). Nothing is dispatched without an epoch that leads and the leader's lease.
//  4. First deliveries of one priority to one queue of one shard go out in the order of (due, acceptance), also after a
//     change of leader. At-most-once timers go out when their completion is applied. A timer is overtaken only while its
//     key is at a limit (keyqueues.go), or while a Gate holds it back (routequeues.go).
//  5. One goroutine at a time takes turns: the one that holds the baton. It calls nothing that may wait.
//  6. Take, and the decision about a slot that leaves the wheel, read the table under Exec.mu. So an op that comes late
//     finds a revision to compare (TestSlotUsedAgain).
//  7. A list for which Take said Limited or Loading is reported ready again, even if it is empty by then or its shard
//     no longer leads, because the lists of other shards wait for that.
//
// Goroutines: a Loop has its workers, which Run starts and waits for. Any goroutine may use Take, Lead, Follow, Stats,
// Offer and the feed. Locks are taken in the order Loop.mu, wheelState.mu, Exec.mu, the table's own; callbacks run under none
// of them, except that Take calls LeaseHeld under Exec.mu. The feed is pushed to under the table's lock, and takes no lock
// but its own.
package executor
