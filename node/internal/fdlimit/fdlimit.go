package fdlimit

import (
	"math"
	"net"
	"os"
	"syscall"
	"time"
)

const (
	// The reserve for logs, snapshots and peers is an eighth of the limit, within these bounds.
	minReserve = 96
	maxReserve = 1024
	// The far-timer stores get another eighth, up to this.
	maxForFarStores = 4096
	// answerTimeout bounds the write of a refusal.
	answerTimeout = 10 * time.Millisecond
)

// Limit is how many files the process may have open.
func Limit() int {
	var limit syscall.Rlimit
	err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit)
	if err != nil {
		return math.MaxInt32
	}
	return int(min(limit.Cur, math.MaxInt32))
}

// InUse counts the open files of the process. It is 0 if the system does not tell.
func InUse() int {
	descriptors, _ := os.ReadDir("/dev/fd")
	return len(descriptors)
}

// Reserve is how many descriptors of a limit are kept for the node's own files and its peers.
func Reserve(limit int) int { return min(max(limit/8, minReserve), maxReserve) + ForFarStores(limit) }

// ForFarStores is the part of the reserve that the files of far timers may take. They are opened as they are read, so
// also after clients have taken all that they may.
func ForFarStores(limit int) int { return min(limit/8, maxForFarStores) }

// Above reports whether the descriptor of a connection is ceiling or higher. A connection without one is not.
func Above(conn net.Conn, ceiling int) bool {
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return false
	}
	above := false
	_ = raw.Control(func(fd uintptr) { above = int(fd) >= ceiling }) // it fails for a closed connection, which holds none
	return above
}

// Listener refuses the connections whose descriptors are Ceiling or higher.
type Listener struct {
	net.Listener
	Ceiling int
	// Answer is written to a connection before it is closed; it may be empty.
	Answer []byte
	// Refused is called for each. It must not wait.
	Refused func(from net.Addr)
}

// Accept returns the next connection that leaves the reserve alone.
func (l *Listener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil || !Above(conn, l.Ceiling) {
			return conn, err
		}
		l.Refused(conn.RemoteAddr())
		l.refuse(conn)
	}
}

func (l *Listener) refuse(conn net.Conn) {
	defer conn.Close()
	if len(l.Answer) == 0 {
		return
	}
	timeout := time.AfterFunc(answerTimeout, func() { _ = conn.Close() })
	defer timeout.Stop()
	_, _ = conn.Write(l.Answer) // a caller that has gone needs no answer
}
