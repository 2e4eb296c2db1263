package measure

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// setup is the conditions under which loads run. Each has a table of its own.
type setup string

const (
	plain     setup = "plain"     // payloads of 100 bytes, and the disk as it is
	realistic setup = "realistic" // 1 KiB of JSON, two labels and two headers
	slowDisk  setup = "slow-disk" // each flush takes slowFlush longer
)

var allSetups = []setup{plain, realistic, slowDisk}

// slowFlush is about what a flush takes on a cloud volume.
const slowFlush = 2 * time.Millisecond

func (o *Options) parseSetups(text string) error {
	o.setups = nil
	for name := range strings.SplitSeq(text, ",") {
		if !slices.Contains(allSetups, setup(name)) {
			return fmt.Errorf("expected %s, %s or %s", plain, realistic, slowDisk)
		}
		o.setups = append(o.setups, setup(name))
	}
	return nil
}

// Config is what a System is made with.
type Config struct {
	// FlushDelay is added to each flush of each server.
	FlushDelay time.Duration

	firstPort int      // 0: any that are free
	shards    int      // of Carillon
	flags     []string // further ones of carillon server
}

// Ports returns the ports for the servers. A system calls it once.
func (c Config) Ports(n int) ([]int, error) {
	if c.firstPort == 0 {
		return local.FreePorts(n)
	}
	ports := make([]int, n)
	for i := range ports {
		ports[i] = c.firstPort + i
	}
	return ports, nil
}

func (o *Options) config(s stage) Config {
	c := Config{firstPort: o.firstPort, shards: o.mainShards, flags: slices.Concat(s.flags, strings.Fields(o.carillonFlags))}
	if s.shards != 0 {
		c.shards = s.shards
	}
	if s.setup == slowDisk {
		c.FlushDelay = slowFlush
	}
	return c
}

var smallPayload = make([]byte, payloadBytes)

// realisticBodies are those of the benchmark of far timers.
var realisticBodies = sync.OnceValue(func() []client.Timer {
	r := rand.New(rand.NewChaCha8([32]byte{}))
	bodies := make([]client.Timer, bodyCount)
	for i := range bodies {
		bodies[i] = realisticBody(r)
	}
	return bodies
})

// timer is the timer with a number, in the shape of the setup.
func (d *driver) timer(ids ids, i int64, due time.Time) Timer {
	t := Timer{ID: ids.of(i), Due: due, Payload: smallPayload}
	if d.stage.setup == realistic {
		body := &realisticBodies()[i%bodyCount]
		t.Payload, t.ContentType, t.Labels, t.Headers = body.Payload, body.ContentType, body.Labels, body.Headers
	}
	return t
}
