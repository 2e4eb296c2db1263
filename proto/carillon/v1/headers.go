package carillonv1

// Metadata that a caller may send. A node that does not know one passes over it.
const (
	// HeaderNode, of Work: the member that the stream is for. Another one relays it.
	HeaderNode = "carillon-node"
	// HeaderStream, of Work: a random name of the stream. HeaderReplaces: that of one to the same node which is to end, as it is cut off.
	HeaderStream   = "carillon-stream"
	HeaderReplaces = "carillon-replaces"
	// HeaderWorker, of Receive and ExtendLease: the name under which Queues.ListWorkers shows the caller.
	HeaderWorker = "carillon-worker"
	// HeaderNoWait, with any value: what is for a shard without a leader is refused at once, as the caller tries again by itself.
	HeaderNoWait = "carillon-no-wait"
	// HeaderCluster, of a unary call: the ID of the cluster that it is for. A node of another cluster answers UNAVAILABLE.
	HeaderCluster = "carillon-cluster"
	// HeaderNoReuse, with any value: a schedule in a namespace that was deleted and not created again is refused. Without it the
	// schedule is accepted with a warning.
	HeaderNoReuse = "carillon-no-reuse"
)
