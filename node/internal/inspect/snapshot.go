package inspect

import (
	"errors"
	"fmt"
	"io"
	"os"

	"google.golang.org/protobuf/proto"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/disk"
	"github.com/carillon-timers/carillon/shard/fardisk"
	"github.com/carillon-timers/carillon/shard/group/snapstore"
)

const (
	// The cache is small, because each block is read once.
	cacheBytes = 16 << 20
	openTables = 64
)

// printSnapshot prints the state file of a shard's snapshot, and then the timers that the snapshot has on disk.
func (p *printer) printSnapshot(state *os.File) error {
	var onDisk uint64
	err := raftfsm.InspectSnapshot(state, func(message proto.Message) error {
		if header, ok := message.(*logv1.SnapshotHeader); ok {
			onDisk = header.GetCold().GetTimers()
		}
		return p.printMessage(message)
	})
	if err != nil || onDisk == 0 {
		return err
	}
	if err := p.printTimersOnDisk(state); err != nil {
		return fmt.Errorf("read its %d timers on disk: %w", onDisk, err)
	}
	return nil
}

// printTimersOnDisk reads the checkpoint beside a state file. A store needs a directory of its own, which is a temporary
// one, so that the data directory stays as it is.
func (p *printer) printTimersOnDisk(state *os.File) (err error) {
	checkpoint, err := snapstore.AttachedDirOf(state.Name())
	if err != nil {
		return err
	}
	if checkpoint == "" {
		return errors.New("their files are missing: expected attached/ and attached.list in the same directory")
	}
	if _, err := state.Seek(0, io.SeekStart); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "carillon-inspect-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	cache := fardisk.NewCache(cacheBytes, openTables)
	defer cache.Close()
	stores := fardisk.New(disk.OS, dir, cache, nil)
	defer stores.Close()
	store, err := stores.Open(checkpoint)
	if err != nil {
		return err
	}
	return raftfsm.InspectFar(state, store, func(record proto.Message) error {
		return p.print(line{Kind: kindOf(record), OnDisk: true}, record)
	})
}
