package shard

import (
	"math/rand/v2"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/group/grouptest"
)

// drowsyTransport is a transport of a busy machine: Raft asks it for a peer's encoding while it makes a message, between
// reading how far its log goes and reading how far it is committed, and the goroutine may lose its core there.
type drowsyTransport struct {
	grouptest.Transport
	nap func()
}

// EncodePeer naps.
func (t *drowsyTransport) EncodePeer(id raft.ServerID, addr raft.ServerAddress) []byte {
	t.nap()
	return t.InmemTransport.EncodePeer(id, addr)
}

// drowsy gives each node a drowsyTransport, for half of the seeds.
func drowsy(seed uint64) []func(*cluster) {
	if seed%2 == 0 {
		return nil
	}
	return []func(*cluster){func(c *cluster) {
		var mu sync.Mutex
		rnd := rand.New(rand.NewPCG(seed, 3))
		c.deps = func(d *Deps) {
			d.Transport = &drowsyTransport{d.Transport.(grouptest.Transport), func() {
				mu.Lock()
				nap := time.Duration(rnd.IntN(300)) * time.Millisecond
				if rnd.IntN(8) > 0 {
					nap = 0
				}
				mu.Unlock()
				time.Sleep(nap)
			}}
		}
	}}
}
