// Package grouptest connects the replicas of a Raft group in memory, for the tests of group and of shard.
package grouptest

import (
	"sync"

	"github.com/hashicorp/raft"
)

// Transport is Raft's transport in memory with pipelines that can be observed, as a group wants them.
type Transport struct{ *raft.InmemTransport }

// AppendEntriesPipeline returns a pipeline that has the method Observe.
func (t Transport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	inner, err := t.InmemTransport.AppendEntriesPipeline(id, target)
	if err != nil {
		return nil, err
	}
	return &observedPipeline{AppendPipeline: inner, out: make(chan raft.AppendFuture, 16), closed: make(chan struct{})}, nil
}

type observedPipeline struct {
	raft.AppendPipeline
	out    chan raft.AppendFuture
	closed chan struct{}
	once   sync.Once
}

func (p *observedPipeline) Observe(answered func(raft.AppendFuture)) {
	go func() {
		for {
			select {
			case f := <-p.AppendPipeline.Consumer():
				if f.Error() == nil {
					answered(f)
				}
				select {
				case p.out <- f:
				case <-p.closed:
					return
				}
			case <-p.closed:
				return
			}
		}
	}()
}

func (p *observedPipeline) Consumer() <-chan raft.AppendFuture { return p.out }

func (p *observedPipeline) Close() error {
	p.once.Do(func() { close(p.closed) })
	return p.AppendPipeline.Close()
}

// Heal connects everybody with everybody. A nil transport is that of a replica which is not open yet.
func Heal(all []*raft.InmemTransport) {
	for _, from := range all {
		for _, to := range all {
			if from != to && from != nil && to != nil {
				from.Connect(to.LocalAddr(), to)
			}
		}
	}
}

// Cut cuts one replica off from all others, both ways.
func Cut(one *raft.InmemTransport, all []*raft.InmemTransport) {
	for _, other := range all {
		other.Disconnect(one.LocalAddr())
		one.Disconnect(other.LocalAddr())
	}
}
