package clustercmd

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/carillon-timers/carillon/client"
)

func TestANodeMayStopOnlyIfEveryMajorityStays(t *testing.T) {
	t.Parallel()
	const ok = "<nil>"
	moveToD := []client.ReplicaMove{{Shard: 0, From: []string{"a"}, To: []string{"d"}}, {Shard: -2}}
	for name, c := range map[string]struct {
		metadata, shard, ready, stop, want string
		moves                              []client.ReplicaMove
	}{
		"all are ready":           {metadata: "a b c", shard: "a b c", ready: "a b c", stop: "c", want: ok},
		"another is down":         {metadata: "a b c", shard: "a b c", ready: "b c", stop: "c", want: "catching up: a"},
		"the node itself is down": {metadata: "a b c", shard: "a b c", ready: "b c", stop: "a", want: ok},
		"an election is running":  {metadata: "a b c", shard: "a b c", stop: "c", want: "catching up: a, b"},
		"five replicas, one down": {metadata: "a b c d e", shard: "a b c d e", ready: "b c d e", stop: "e", want: ok},
		"five replicas, two down": {metadata: "a b c d e", shard: "a b c d e", ready: "c d e", stop: "e", want: "a, b"},
		"no group in common":      {metadata: "a b c", shard: "d e f", ready: "b c d e f", stop: "f", want: ok},
		"only the directory":      {metadata: "a b c", shard: "c d e", ready: "b c d e", stop: "c", want: "the directory would"},
		"only a shard":            {metadata: "a b c", shard: "c d e", ready: "a b c d", stop: "c", want: "shard 0 would"},
		"one replica":             {metadata: "a b c", shard: "a", ready: "a b c", stop: "a", want: "too few replicas"},
		"two nodes":               {metadata: "a b", shard: "a b", ready: "a b", stop: "a", want: "too few replicas"},
		"a replica is on its way": {
			metadata: "a b c", shard: "b c d", moves: moveToD, ready: "a b c d", stop: "b", want: "catching up: d",
		},
		"its old node still votes": {
			metadata: "b c d", shard: "b c d", moves: moveToD, ready: "a b c d", stop: "a", want: "catching up: d",
		},
	} {
		q := quorums{ready: strings.Fields(c.ready), groups: map[int]raftGroup{
			metadataGroup: {voters: strings.Fields(c.metadata)},
			0:             {voters: strings.Fields(c.shard)},
		}}
		q.addMoves(c.moves)
		if got := fmt.Sprint(q.checkStop(c.stop)); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

// A pod that waits to stop must not take an outage of DNS for the end of the cluster.
func TestOnlyAMissingNameIsGone(t *testing.T) {
	t.Parallel()
	for code, want := range map[dnsmessage.RCode]bool{
		dnsmessage.RCodeNameError:     true,
		dnsmessage.RCodeServerFailure: false,
		dnsmessage.RCodeRefused:       false,
	} {
		resolver := &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
			ours, theirs := net.Pipe()
			go answerDNS(ours, code)
			return theirs, nil
		}}
		if got := isGone(t.Context(), resolver, "carillon-ready.test."); got != want {
			t.Errorf("%v: got %t", code, got)
		}
	}
}

// answerDNS responds to one query over a stream, where each message follows its length in two bytes.
func answerDNS(conn net.Conn, code dnsmessage.RCode) {
	defer conn.Close()
	query := make([]byte, 512)
	n, err := conn.Read(query)
	var message dnsmessage.Message
	if err != nil || message.Unpack(query[2:n]) != nil {
		return
	}
	message.Response, message.RecursionAvailable, message.RCode = true, true, code
	response, _ := message.Pack() // it was just unpacked
	_, _ = conn.Write(append([]byte{0, byte(len(response))}, response...))
}
