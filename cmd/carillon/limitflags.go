package main

import (
	"errors"
	"fmt"

	"github.com/spf13/pflag"

	"github.com/carillon-timers/carillon/node"
	"github.com/carillon-timers/carillon/proto/input"
)

// limitFlags say when a server refuses new timers for the sake of its memory.
func limitFlags(f *pflag.FlagSet, c *node.Config) {
	show := func() string {
		if c.MemoryLimit == 0 {
			return ""
		}
		return fmt.Sprint(c.MemoryLimit)
	}
	set := func(text string) error {
		bytes, err := input.Amount(text)
		if err != nil || bytes < node.MinMemoryLimit {
			return errors.New("a size of at least 64MiB is needed, as 512MiB or 4GiB")
		}
		c.MemoryLimit = bytes
		return nil
	}
	f.Var(value{kind: "size", show: show, set: set}, "memory-limit", "the `size` of the memory that the node may use; "+
		"from 70 % of it on new timers are refused (default the least of the cgroup's limit, GOMEMLIMIT and the machine's memory)")
	numberVar(f, &c.MaxPending, "max-pending", 1, 2_000_000_000,
		"refuse new timers for a shard that has this `number` of pending, paused and dead ones (default 20,000,000)")
}
