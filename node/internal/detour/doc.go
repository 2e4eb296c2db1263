// Package detour finds a way to the members that this node cannot dial.
//
// When two nodes are cut from each other and both reach a third, every shard keeps its majority, so Raft heals nothing.
// Yet neither node can forward a call to the other or fetch its due timers. A Finder keeps dialling each member whose
// last dial failed. While the dials fail and another member reaches it, connections go through that member.
//
// The same dials tell a member that comes back with an empty data directory that it is expected, before it creates a
// cluster of its own.
//
// Invariants:
//
//  1. A detour has one hop: it goes through a member that this node dials directly.
//  2. A member that is down gets no detour, since nobody reaches it. Its death is noticed as fast as without a Finder.
//
// Goroutines: Run, and one for each member that is being checked. Run waits for them.
package detour
