package node

import (
	"cmp"
	"context"
	"log/slog"
	"os"
	"sync"
)

// Embed runs a cluster of one node inside this program, with its data in a folder, on free ports of loopback. It returns when the node is ready:
// Addrs says where clients reach it, and stop ends it, as does the end of ctx. A node that is to be one of several is made with New.
func Embed(ctx context.Context, dir string, adjust ...func(*Config, *Deps)) (n *Node, stop func() error, err error) {
	const free = "127.0.0.1:0"
	c, d := DefaultConfig(), Deps{Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))}
	c.ID, c.Dir, c.BootstrapExpect, c.HTTPHosts = "n1", dir, 1, []string{"localhost"}
	c.ClientAddr, c.PeerAddr, c.GossipAddr, c.HTTPAddr = free, free, free, free
	c.BootstrapWait = 0 // no other node knows these ports
	for _, f := range adjust {
		f(&c, &d)
	}
	if n, err = New(c, d); err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	var ended error
	running.Go(func() {
		defer cancel()
		ended = n.Run(ctx)
	})
	stop = func() error {
		cancel()
		running.Wait()
		return ended
	}
	select {
	case <-n.Ready():
		return n, stop, nil
	case <-ctx.Done():
		err = cmp.Or(stop(), ctx.Err())
		return nil, nil, err
	}
}
