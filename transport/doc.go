// Package transport is a node's gRPC server. It authenticates and admits calls, passes them to the node (Backend), and
// sends ready timers to consumers. It knows neither Raft nor the disk.
//
// Its parts are packages of their own: convert checks requests and makes commands of them, apierr maps errors, hub
// matches ready timers with consumers, httpapi serves the same calls as JSON, and auth holds tokens and roles.
//
// # The path of a Schedule
//
//  1. guard.handle (guard.go) checks token and role, reads the request, admits it if it is large, and decodes it.
//  2. Server.interceptUnary (interceptor.go) checks the namespace and the fields that all requests share.
//  3. timerService.Schedule (timers.go) has convert.ScheduleCommand make the command.
//  4. Server.applyOne (apply.go) hands it to Backend.Apply, which returns when the shard has committed it.
//
// # The path of a Receive
//
// Steps 1 and 2 are the same. Then deliveryService.Receive (receive.go) starts a gather (receive_gather.go), which asks
// every node whether it has ready timers and takes from one node at a time. Each node answers from its hub
// (receive_local.go). A Work stream (work.go) takes from the hub of one node only.
//
// # Invariants
//
//   - Token and role are checked before a request is read. A method that access.go does not list needs the role admin for
//     the whole cluster. TestEveryMethodRefusesBeforeItReads walks the contract.
//   - A response shows a timer's credentials only to a caller that may schedule it, and the audit log shows no more of a
//     URL than its host. node.TestSecretsStayHidden walks the contract.
//   - Nothing that breaks a limit, or that this version does not know, reaches the backend. In a batch this holds for
//     each item; a batch that is too large is refused whole.
//   - A large request that is refused for overload was not decoded (package admission). Unary requests and stream
//     messages that are partly received each have a byte budget.
//   - A call's work in the backend ends with its caller. The exceptions keep deliveries from being lost or repeated:
//     acks that were read are settled, a take that has begun is finished, and unacknowledged deliveries are released.
//     Each is bounded by settleTimeout.
//   - A worker is sent at most what it gave credits for.
//   - A delivery that was taken is acked or nacked; or released without counting an attempt, after the acks that were
//     read are settled; or counted in Stats.NotReleased and left to its lease. When the node stops, a worker keeps what
//     it has.
//   - No mutex is held while a message is sent or the backend works.
//
// # Goroutines
//
// Run serves two listeners: the client port, and the tunnels from other nodes. gRPC starts a goroutine for each call.
// A Work stream adds a reader, a sender, one goroutine for each shard with acks to settle or leases to extend, up to
// maxSettleCalls more for acks, and at its end one that releases deliveries. The stream's handler waits for none of
// them, because only its return frees a Send that is blocked by flow control. Run waits for all.
//
// # Stopping
//
// Health turns NOT_SERVING. Each Work stream takes nothing more, settles its acks for at most half of StopTimeout, and
// ends with UNAVAILABLE and the trailer "carillon-leases: kept". Unary calls finish. At StopTimeout the rest is aborted;
// an open reflection stream always lasts until then.
package transport
