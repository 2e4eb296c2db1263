package local

import (
	"bytes"
	"errors"
	"os/exec"
	"slices"
	"sync"
	"time"
)

// FarTimers says which timers a node moves to its disk.
type FarTimers struct {
	// Memory is the value of --far-timer-memory: a size, or "off".
	Memory              string
	Horizon, ScrubEvery time.Duration
}

func (f FarTimers) flags() []string {
	return []string{
		"--far-timer-memory=" + f.Memory,
		"--far-horizon=" + f.Horizon.String(),
		"--scrub-every=" + f.ScrubEvery.String(),
	}
}

// SetFarTimers gives the nodes these settings in turn, also the nodes that are added later. They count from a node's next
// start, and only while it runs a binary that knows them.
func (c *Cluster) SetFarTimers(inTurn ...FarTimers) {
	c.far = inTurn
	for i, node := range c.All() {
		node.far = c.farFlags(i)
	}
}

func (c *Cluster) farFlags(position int) []string {
	if len(c.far) == 0 {
		return nil
	}
	return c.far[position%len(c.far)].flags()
}

// Start starts the node; it does nothing if it is up. A test of upgrades changes the node's Path between two starts, so
// each start decides anew about the flags for far timers.
func (n *Node) Start() error {
	if n.far != nil && !n.Up() {
		n.Args = slices.DeleteFunc(n.Args, func(arg string) bool { return slices.Contains(n.far, arg) })
		if KnowsFarTimers(n.Path) {
			n.Args = append(n.Args, n.far...)
		}
	}
	return n.Process.Start()
}

// knowsFarTimers has the answers of KnowsFarTimers, by binary.
var knowsFarTimers sync.Map

// KnowsFarTimers reports whether a binary has the flags for far timers.
func KnowsFarTimers(binary string) bool {
	knows, asked := knowsFarTimers.Load(binary)
	if !asked {
		help, _ := exec.Command(binary, "server", "--help").CombinedOutput() // a binary that does not run fails at its start
		knows = bytes.Contains(help, []byte("-far-horizon"))
		knowsFarTimers.Store(binary, knows)
	}
	return knows.(bool)
}

// FarMoves says whether a node has been seen to move timers to its disk, and back.
type FarMoves struct{ Spilled, Loaded bool }

// Note adds what the metrics of a node say. Their counters begin anew with each start.
func (u *FarMoves) Note(m Metrics) {
	u.Spilled = u.Spilled || m.Sum("carillon_cold_spilled_total") > 0
	u.Loaded = u.Loaded || m.Sum("carillon_cold_loaded_total") > 0
}

// Err is nil if both have been seen. Without that, a run says nothing about far timers.
func (u *FarMoves) Err() error {
	switch {
	case !u.Spilled:
		return errors.New("no node has moved a timer to its disk")
	case !u.Loaded:
		return errors.New("no node has loaded a timer from its disk")
	}
	return nil
}
