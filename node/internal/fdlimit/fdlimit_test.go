package fdlimit

import (
	"io"
	"math"
	"net"
	"testing"
)

// Clients took all descriptors, and replicas stopped because they could open no file. A connection in the reserve is
// told so and closed; one below it is served.
func TestListenerKeepsTheReserve(t *testing.T) {
	t.Parallel()
	for ceiling, want := range map[int]string{0: "refused", math.MaxInt32: "served"} {
		inner, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer inner.Close()
		ln := &Listener{Listener: inner, Ceiling: ceiling, Answer: []byte("refused"), Refused: func(net.Addr) {}}
		go func() { // ends with the listener
			if conn, err := ln.Accept(); err == nil {
				_, _ = conn.Write([]byte("served"))
				_ = conn.Close()
			}
		}()
		conn, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if got, _ := io.ReadAll(conn); string(got) != want {
			t.Errorf("ceiling %d: got %q, want %q", ceiling, got, want)
		}
	}
}
