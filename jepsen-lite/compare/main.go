// Command compare puts the loads of package measure on Carillon and on systems that one would use instead, one after
// the other. Each answers when what it accepted is on the disks of a majority; Redis has one server, so there it is one
// disk. It is a module of its own: the product depends on none of this.
package main

import (
	"context"
	"fmt"
	"iter"
	"os"
	"os/signal"
	"syscall"

	"github.com/carillon-timers/carillon/jepsen-lite/measure"
)

// stored is what a system without headers keeps of a timer: its attributes as lines, and then the payload.
func stored(t measure.Timer) []byte {
	if t.ContentType == "" {
		return t.Payload
	}
	const attributeBytes = 256
	value := make([]byte, 0, attributeBytes+len(t.Payload))
	for name, text := range attributes(t) {
		value = append(value, name+": "+text+"\n"...)
	}
	return append(append(value, '\n'), t.Payload...)
}

// attributes are the content type, the labels and the headers of a realistic timer.
func attributes(t measure.Timer) iter.Seq2[string, string] {
	return func(yield func(name, text string) bool) {
		if t.ContentType == "" || !yield("Content-Type", t.ContentType) {
			return
		}
		for _, pairs := range []map[string]string{t.Labels, t.Headers} {
			for name, text := range pairs {
				if !yield(name, text) {
					return
				}
			}
		}
	}
}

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
