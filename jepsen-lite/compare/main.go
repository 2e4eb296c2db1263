// Command compare puts the loads of package measure on Carillon and on systems that one would use instead, one after
// the other. Each answers when what it accepted is on the disks of a majority; Redis has one server, so there it is one
// disk. It is a module of its own: the product depends on none of this.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/carillon-timers/carillon/jepsen-lite/measure"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == serveNATS {
		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
		defer stop()
		if err := runNATS(ctx, os.Args[2:]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	measure.Main(
		measure.Subject{Name: "nats", New: func(c measure.Config) measure.System { return &jetStream{config: c} }},
		measure.Subject{Name: "postgres", New: func(c measure.Config) measure.System { return &postgres{config: c} }},
		measure.Subject{Name: "redis", New: func(c measure.Config) measure.System { return &redisServer{config: c} }},
	)
}
