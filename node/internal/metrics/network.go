package metrics

import (
	"google.golang.org/grpc/codes"

	"github.com/carillon-timers/carillon/transport"
	"github.com/carillon-timers/carillon/transport/peer"
	"github.com/carillon-timers/carillon/transport/webhook"
)

// byMethod returns the running calls, the finished calls by code, and the durations of unary calls.
func byMethod(s *transport.Stats) (running, finished labeled, durations histograms) {
	var bounds []int64 // powers of two in microseconds, up to half a minute
	for bound := int64(1); bound < 1<<26; bound *= 2 {
		bounds = append(bounds, bound)
	}
	running, finished, durations = labeled{}, labeled{}, histograms{}
	for _, m := range s.Methods {
		byCode := labeled{}
		for code, calls := range m.Codes {
			byCode[codes.Code(code).String()] = calls
		}
		running[m.Method] = m.Running
		finished[m.Method] = byCode
		if !m.Stream {
			durations[m.Method] = coarsen(m.Took, bounds)
		}
	}
	return running, finished, durations
}

func clientTable(s *transport.Stats) table {
	running, finished, durations := byMethod(s)
	var t table
	t.add("grpc_running", running, "Calls in progress.", "method")
	t.add("grpc_calls_total", finished, "Finished calls, by status code.", "method", "code")
	t.add("grpc_seconds", durations, "Duration of unary calls.", "method")
	t.add("calls_denied_total", s.Denied, "Calls denied because of their token.")
	t.add("client_connections", s.Connections, "Open client connections.")
	t.add("client_connections_refused_total", s.RefusedConnections,
		"Client connections refused because the limit was reached.")
	t.add("workers", s.Workers, "Open Work streams.")
	t.add("workers_relayed", s.Relayed, "Work streams that this node relays to a node that their workers cannot reach.")
	t.add("workers_refused_total", s.RefusedWorkers, "Work streams refused because the limit was reached.")
	t.add("http_calls_refused_total", s.RefusedHTTP, "HTTP calls refused because the limit was reached.")
	t.add("batches_waiting", s.WaitingBatches, "Batches that wait to be decoded until other batches finish.")
	t.add("batches_refused_total", s.RefusedBatches,
		"Batches refused because they had waited for a second, or because too many were waiting.")
	t.add("early_calls_held_total", s.DelayedCalls,
		"Batch calls delayed because they came before the retry time that their client had been given.")
	t.add("queues", s.Hub.Queues, "Queues that have workers or due timers.")
	t.add("queues_unattended", s.Hub.Unattended, "Queues that have due timers but no worker on this node.")
	t.add("credits", s.Hub.Credits, "Further deliveries that the connected workers can accept.")
	t.add("deliveries_sent_total", s.Sent, "Deliveries written to Work streams.")
	t.add("answers_total", labeled{"done": s.Done, "stale": s.Stale, "failed": s.Failed},
		"Acks and nacks, by outcome.", "outcome")
	t.add("bad_tokens_total", s.BadTokens, "Acks and nacks with a malformed delivery token.")
	t.add("deliveries_given_back_total", s.Released,
		"Deliveries on broken streams that were released for their next attempt at once.")
	t.add("deliveries_left_to_lease_total", s.NotReleased,
		"Deliveries on broken streams that had to wait for their lease to expire.")
	t.add("streams_stalled_total", s.StalledStreams, "Work streams closed because the worker stopped reading.")
	return t
}

func peerTable(s *peer.Stats) table {
	var t table
	t.add("peer_frames_total", labeled{"in": s.FramesIn, "out": s.FramesOut},
		"Frames sent and received on the peer port.", "direction")
	t.add("peer_bytes_total", labeled{"in": s.BytesIn, "out": s.BytesOut},
		"Bytes sent and received on the peer port.", "direction")
	t.add("peer_dials_total", s.Dials, "Attempts to connect to a peer.")
	t.add("peer_dial_errors_total", s.DialErrors, "Failed attempts to connect to a peer.")
	t.add("peer_refused_total", s.Refused, "Peer connections whose handshake failed.")
	t.add("peer_lost_total", s.Lost, "Peer connections that broke.")
	t.add("peer_reconnects_total", s.Reconnects, "Broken peer connections restored by an immediate redial.")
	t.add("peer_bad_frames_total", s.BadFrames, "Peer connections closed because they sent an invalid frame.")
	t.add("peer_call_errors_total", s.CallErrors, "Calls to peers that got no response, including those of Raft.")
	t.add("peer_queue_full_total", s.QueueFull, "Messages refused because the send queue to a peer was full.")
	t.add("peer_busy_total", s.Busy, "Requests from peers refused because a limit was reached.")
	t.add("peer_expired_total", s.Expired, "Raft requests dropped because their caller had given up.")
	t.add("peer_snapshots_sent_total", s.SnapshotsSent, "Snapshots sent to followers.")
	t.add("peer_snapshots_received_total", s.SnapshotsReceived, "Snapshots received from leaders.")
	t.add("peer_snapshot_errors_total", s.SnapshotErrors, "Snapshot transfers that failed.")
	t.add("peer_snapshot_bytes_total", s.SnapshotBytes, "Bytes of snapshots sent.")
	t.add("peer_connections", s.Connections, "Open peer connections.")
	t.add("peer_queued_messages", s.QueuedMessages, "Messages that wait to be sent to peers.")
	t.add("peer_queued_bytes", s.QueuedBytes, "Bytes that wait to be sent to peers.")
	t.add("peer_inbound_waiting", s.Inbound, "Incoming Raft requests that wait for their Raft group.")
	t.add("peer_handlers", s.Handlers, "Calls from peers in progress.")
	return t
}

func webhookTable(s *webhook.Stats) table {
	durations := histograms{}
	for outcome, took := range s.Took {
		durations[webhook.Outcome(outcome).String()] = latency(took)
	}
	var t table
	t.add("webhook_seconds", durations,
		"Time from the start of a webhook request to the end of its response, by outcome.", "outcome")
	t.add("webhook_active", s.Active, "Webhook deliveries that are being sent, or whose result is being recorded.")
	t.add("webhook_concurrency", s.Concurrency,
		"The highest limit of requests in flight that a webhook host has at present. A path's limit can be lower.")
	t.add("webhook_concurrency_cuts_total", labeled{"overload": s.OverloadCuts, "latency": s.LatencyCuts},
		"Times that an automatic limit was lowered, because a request was refused or unanswered, or latency rose.", "reason")
	t.add("webhook_slow_paths", s.SlowRoutes,
		"Webhook paths that are slow, and therefore held to a share of their host's limit. One with an ID counts up to 5 times.")
	t.add("webhook_hosts", s.Hosts, "Webhook hosts that have timers to deliver, or had some in the last 30 seconds.")
	t.add("webhook_hosts_failing", s.Failing,
		"Hosts that failed to respond three times in a row. They get one request at a time.")
	t.add("webhook_hosts_full", s.Full, "Hosts whose timers wait because of the concurrency limit.")
	t.add("webhook_hosts_held", s.Held, "Hosts that are paused because they sent Retry-After.")
	t.add("webhook_hosts_limited", s.Limited, "Hosts that wait because of the rate limit.")
	t.add("webhook_hosts_waiting", s.Waiting, "Hosts that wait because the limit for all hosts together is reached.")
	t.add("webhook_settled_total", labeled{"done": s.Settled, "stale": s.Stale, "failed": s.Unsettled},
		"Acks and nacks that resulted from webhook responses, by outcome.", "outcome")
	t.add("webhook_lost_total", s.Lost, "Failed webhook requests for at-most-once timers.")
	return t
}
