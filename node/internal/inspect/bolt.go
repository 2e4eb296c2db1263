package inspect

import (
	"errors"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/shard/group"
	"github.com/carillon-timers/carillon/shard/raftlib"
)

// copyAttempts bounds how often a file that keeps changing is copied.
const copyAttempts = 10

// printBolt prints the term, the vote and the entries of one Raft group.
func (p *printer) printBolt(path string) (err error) {
	copied, err := stableCopy(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.Remove(copied)) }()
	store, err := group.OpenBolt(copied)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	name := filepath.Base(filepath.Dir(path)) // only the path tells the group
	if name != datadir.MetadataDir {
		name = "shard " + name
	}
	for _, key := range raftlib.StableKeys() {
		value, err := store.Get([]byte(key))
		if err != nil {
			continue // a replica that has never voted lacks some
		}
		if err := p.print(line{Group: name, Kind: "set", Key: key, Value: value}, nil); err != nil {
			return err
		}
	}
	for entry, err := range datadir.Entries(store) {
		if err != nil {
			return err
		}
		if err := p.printEntry(line{Group: name}, entry); err != nil {
			return err
		}
	}
	return nil
}

// stableCopy copies a bolt file to a temporary file, because a running node locks the original. A write during the
// copy would tear it, so the file is copied until two copies in a row are equal.
func stableCopy(path string) (copied string, err error) {
	to, err := os.CreateTemp("", "carillon-inspect-")
	if err != nil {
		return "", err
	}
	defer func() {
		err = errors.Join(err, to.Close())
		if err != nil {
			err = errors.Join(err, os.Remove(to.Name()))
		}
	}()
	var previous uint32
	for range copyAttempts {
		sum, err := overwrite(to, path)
		if err != nil {
			return "", err
		}
		if sum == previous {
			return to.Name(), nil
		}
		previous = sum
	}
	return "", errors.New("the file keeps changing; stop the node, or inspect a copy of its data directory")
}

// overwrite copies the file at path to the start of another, and returns the checksum of what it copied.
func overwrite(to *os.File, path string) (checksum uint32, err error) {
	if _, err := to.Seek(0, io.SeekStart); err != nil {
		return 0, err
	}
	from, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	sum := crc32.NewIEEE()
	_, err = io.Copy(io.MultiWriter(to, sum), from)
	return sum.Sum32(), errors.Join(err, from.Close())
}
