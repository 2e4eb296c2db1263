package outbox

import (
	"bytes"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

type recordingConn struct {
	net.Conn
	written bytes.Buffer
}

func (c *recordingConn) Write(b []byte) (int, error) { return c.written.Write(b) }

// A relay that wakes from a freeze must not send what it had queued before.
func TestNothingIsWrittenAfterTheLeaseHasLapsed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		held := &lease{}
		held.renewed.Store(new(time.Now()))
		socket := &recordingConn{}
		conn := fencedConn{Conn: socket, lease: held}

		time.Sleep(leaseDuration - leaseMargin - time.Millisecond)
		if _, err := conn.Write([]byte("in time")); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Millisecond)
		_, err := conn.Write([]byte("late"))
		if !errors.Is(err, errLeaseLost) || socket.written.String() != "in time" {
			t.Errorf("got %v, and %q was written", err, socket.written.String())
		}
		if err := held.keep(t.Context()); !errors.Is(err, errLeaseLost) {
			t.Errorf("renewing a lapsed lease: got %v", err)
		}
	})
}
