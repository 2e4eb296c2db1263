// Command clocked is `carillon server` with a switch that must not be in the product: the file DIR.clock, beside the
// data directory, has a duration by which the wall clock is off. It may change while the server runs.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/carillon-timers/carillon/node"
)

// readEvery is how often the file is read.
const readEvery = 5 * time.Millisecond

func main() {
	c := node.DefaultConfig()
	f := flag.NewFlagSet("server", flag.ExitOnError)
	f.StringVar(&c.ID, "id", "", "")
	f.StringVar(&c.Dir, "dir", "", "")
	f.StringVar(&c.ClientAddr, "client", "", "")
	f.StringVar(&c.PeerAddr, "peer", "", "")
	f.StringVar(&c.GossipAddr, "gossip", "", "")
	f.StringVar(&c.HTTPAddr, "http", "", "")
	join := f.String("join", "", "")
	f.IntVar(&c.BootstrapExpect, "bootstrap-expect", 0, "")
	f.IntVar(&c.Shards, "shards", 0, "")
	_ = f.Parse(os.Args[min(2, len(os.Args)):]) // it exits with an error
	c.Join = strings.Split(*join, ",")
	if err := run(c); err != nil {
		fmt.Fprintln(os.Stderr, "clocked:", err)
		os.Exit(1)
	}
}

func run(c node.Config) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var off atomic.Int64
	read := func() error {
		text, err := os.ReadFile(c.Dir + ".clock")
		if errors.Is(err, os.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		by, err := time.ParseDuration(string(text))
		off.Store(int64(by))
		return err
	}
	if err := read(); err != nil {
		return err
	}
	n, err := node.New(c, node.Deps{
		Now:    func() time.Time { return time.Now().Round(0).Add(time.Duration(off.Load())) },
		Logger: slog.New(slog.NewTextHandler(os.Stderr, nil)),
	})
	if err != nil {
		return err
	}
	reading := make(chan error, 1)
	go func() { // received below
		tick := time.NewTicker(readEvery)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
			case <-ctx.Done():
				reading <- nil
				return
			}
			if err := read(); err != nil {
				stop()
				reading <- err
				return
			}
		}
	}()
	err = n.Run(ctx)
	stop()
	return errors.Join(err, <-reading)
}
