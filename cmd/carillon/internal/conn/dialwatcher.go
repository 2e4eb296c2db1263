package conn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

// slowDial is how long a command waits for a connection before it tells the user.
const slowDial = 2 * time.Second

// dialWatcher records how connection attempts end. The SDK retries them silently until --timeout, and the user should
// not have to wait that long to learn that an address is wrong.
type dialWatcher struct {
	addrs []string
	// failures maps an address to the reason why its last attempt failed, or to "" if it succeeded.
	failures sync.Map
}

// dial is the dialer of the SDK's connections.
func (w *dialWatcher) dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err == nil || ctx.Err() == nil {
		w.failures.Store(addr, dialFailure(err))
	}
	return c, err
}

// waiting describes the failure of each address. It returns "" if any address has accepted a connection.
func (w *dialWatcher) waiting() string {
	var list []string
	for _, addr := range w.addrs {
		failure, known := w.failures.Load(dialled(addr))
		switch {
		case !known:
			failure = "no answer"
		case failure == "":
			return ""
		}
		list = append(list, fmt.Sprintf("%s: %s", addr, failure))
	}
	return "waiting for " + strings.Join(list, ", ")
}

// dialled returns the host:port that the SDK dials for an address, which may be the URL of a proxy.
func dialled(addr string) string {
	u, err := url.Parse(addr)
	if err != nil || u.Scheme != "https" || u.Host == "" {
		return addr
	}
	return net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443"))
}

// dialFailure returns the cause of a dial error, without the operation and the address that the user already knows.
func dialFailure(err error) string {
	if err == nil {
		return ""
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno.Error()
	}
	if operation, ok := errors.AsType[*net.OpError](err); ok {
		return operation.Err.Error()
	}
	return err.Error()
}

// reportIfSlow prints what the command is waiting for, unless stop is called within slowDial.
func (w *dialWatcher) reportIfSlow(errs io.Writer) (stop func()) {
	reported := make(chan struct{})
	timer := time.AfterFunc(slowDial, func() {
		defer close(reported)
		if text := w.waiting(); text != "" {
			fmt.Fprintln(errs, "carillon: "+render.OneLine(text))
		}
	})
	return func() {
		if !timer.Stop() {
			<-reported
		}
	}
}
