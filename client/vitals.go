package client

import (
	"context"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// Vitals are what the nodes have counted since they started. Rates are the difference of two.
type Vitals struct {
	Nodes []NodeVitals
	// Silent are the members that did not answer.
	Silent []string
}

// NodeVitals are those of one node.
type NodeVitals struct {
	// BootID is another after each start: the counts begin anew then.
	Node, BootID string
	// NotReady says why the node is not ready; empty if it is.
	NotReady string
	// ClockOffset is how far its clock is ahead of the median of all.
	ClockOffset   time.Duration
	DiskFreeBytes int64
	LogLevel      string
	// Fired counts the deliveries handed out, Redelivered those that were not a timer's first, Writes all changes of timers.
	Fired, Redelivered, Writes int64
	// Lateness counts first deliveries by the time from due to handed out; the key is the upper end of a bucket.
	Lateness map[time.Duration]int64
}

// Vitals asks all nodes.
func (c *Client) Vitals(ctx context.Context) (Vitals, error) {
	pb, err := read(ctx, c, "vitals", "", (*endpoint).Vitals, &carillonv1.VitalsRequest{})
	return vitalsOf(pb), err
}

// LogLevel is what a node logs.
type LogLevel struct {
	// Node is empty for all nodes.
	Node string
	// Level is debug, info, warn or error.
	Level string
}

// SetLogLevel changes what nodes log until they start again. Those that are Silent may not have done so.
func (c *Client) SetLogLevel(ctx context.Context, l LogLevel) (Vitals, error) {
	pb, err := write(ctx, c, "set log level", "", (*endpoint).SetLogLevel, &carillonv1.SetLogLevelRequest{Node: l.Node, Level: l.Level})
	return vitalsOf(pb), err
}

func vitalsOf(pb *carillonv1.VitalsResponse) Vitals {
	return Vitals{Silent: pb.GetSilent(), Nodes: each(pb.GetNodes(), func(n *carillonv1.NodeVitals) NodeVitals {
		lateness := make(map[time.Duration]int64, len(n.Lateness))
		for micros, count := range n.Lateness {
			lateness[time.Duration(micros)*time.Microsecond] = count
		}
		return NodeVitals{
			Node: n.Node, BootID: n.BootId, NotReady: n.NotReady, ClockOffset: n.ClockOffset.AsDuration(), DiskFreeBytes: n.DiskFreeBytes,
			LogLevel: n.LogLevel, Fired: n.Fired, Redelivered: n.Redelivered, Writes: n.Writes, Lateness: lateness,
		}
	})}
}
