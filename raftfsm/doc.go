// Package raftfsm is the replicated state of a shard: the table of its timers, and the formats of the log and of the
// snapshot. It knows no Raft, no clock and no randomness. The timing wheel is an index of the table, which its owner
// keeps up to date from the ops that Apply pushes.
//
// A write passes through three calls. Prepare, on the leader, writes into the commands whatever needs a clock or the
// leader's memory. Raft replicates the entry. Apply, on every replica, changes the table by the entry alone. When a
// timer is due, the executor asks Dispatch whether to deliver it.
//
// Read these five files first:
//
//  1. fsm.go: the FSM, its three roles, and Apply.
//  2. table_state.go: the state, and how a timer is found, inserted and removed.
//  3. apply.go: the machine, and how an entry becomes calls of the commands.
//  4. cmd_schedule.go: one command from beginning to end.
//  5. leader.go: what the leader remembers, and how it learns what commands do.
//
// The files form layers. A file uses only its own layer and those above it in this list, and a house test in package
// node holds that. The last four rows are one layer.
//
//	files               type     job
//	no prefix                    the values that callers see: records, results, queries, tokens, limits
//	table*              state    stores and indexes timers, and the other kinds of record (table_kind.go)
//	apply*, cmd_*       machine  applies entries, on every replica. It has no clock, no rules, and no leader's memory
//	options, leader*    leader   prepares commands and decides what is dispatched, with the clock and the rules
//	read*               reader   shows and filters timers
//	fsm*                FSM      has the lock and the public methods
//	scan_*              FSM      lists, counts, forecasts and exports, a step under the lock at a time
//	far_*               FSM      moves far timers between the table and a store on disk (package farstore)
//	snapshot*           FSM      writes and reads snapshots, and exports timers for a backup or a split
//
// Each file about far timers has far in its name; begin with table_far.go. Containers and codecs that know nothing of
// timers are in the packages under internal.
//
// The code uses some words in a sense of its own:
//
//	an apply     a client's call that declares a recurring timer (cmd_declare.go); Apply is the call of the FSM
//	target       a timer that a command has looked up; it is found if the table has it, even as a dead letter
//	edit         a copy of a timer that a command changes and puts back (apply_edit.go)
//	profile      what many timers share: namespace, queue, content type and retry policy (table_record.go)
//	extra        what few timers have, a logv1.Extra; a timer without it is plain (table_extra.go)
//	parked       in the table but not in the wheel: a paused timer, a dead letter or a side record
//	tick         the time of a run by its rule; the due time may lie later, within the timer's window
//	window       the time over which due times are spread; also the list of recently finished timers, or of requests
//
// The messages of the log are released, and keep older words: Hold is the number of a delivery lock, HandedMs the time
// of a dispatch, OutRevision the revision in flight, Repeat a recurring timer's rule, Gate a step of a fence, and Cold
// is far.
//
// Invariants (check_test.go verifies those that are about data):
//
//  1. The state after index i depends only on the log up to i and on the limits in Options. It does not depend on slot
//     numbers, map order, the leader's own state, or whether the replica was restored from a snapshot.
//  2. A timer in the table is armed in the wheel, unless it is parked (paused, or a dead letter). An Arm follows every
//     record that comes into a slot, and only a Disarm (the slot is free, or its timer is parked) or a Reset takes it
//     away. A slot whose delivery lock ends without a change is armed again.
//  3. A blob (the texts and the payload of a timer) is written once; a change writes another blob. A record belongs to
//     one blob, which names its slot. What a reader or a snapshot has been given does not change.
//  4. A timer is not dispatched while a command that would settle it is in flight. That delivery lock lasts from
//     Prepare until the command is applied or released, or the epoch ends. So a Cancel that was prepared as "not
//     firing" finds the timer as Prepare saw it.
//  5. Apply waits for nothing, and the work that it does beyond its own commands is bounded for each entry.
//  6. The leader computes whatever needs a calendar (the next run of a recurring timer, a timer's place in its window)
//     and writes it into the log. The result names the revision that it was computed for, and changes no other.
//  7. A timer that dies becomes a dead letter in the same entry, and a recurring timer goes on after a run has died. A
//     dead letter leaves by Redrive, which makes it a timer in the same entry, or by Purge; the oldest letters of a
//     recurring timer also make way for newer ones (cmd_dead.go).
//  8. The health of a timer changes, and its notices are created, in the entry that settles the delivery or passes the
//     deadline. A timer has at most one notice of each kind (cmd_health.go).
//  9. A run has one Event, and so one deduplication key, whatever changes its due time (event.go).
//
// Goroutines: the package starts none. Any goroutine may call any method, but Apply and Restore must not run beside
// each other. One mutex, which only the FSM takes, guards all. Under it the package calls Feed.PushN and the callbacks
// of Options, none of which may wait. WriteTo and Restore do their work outside the mutex, and so do reads of far
// timers but for a few (far_fetch.go).
package raftfsm
