// Package fsync makes changes to a directory durable. A file that was created, renamed or removed survives a power
// failure as such only after its directory has been flushed.
package fsync

import (
	"errors"
	"os"
)

// Dir flushes the entries of a directory to the disk.
func Dir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
