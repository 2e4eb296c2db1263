package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"sync"
)

// openRereadable opens an argument FILE so that it can be read several times. A backup is checked before it is sent, and sent
// again if a node dies, so standard input ("-") or another pipe is first copied to a temporary file.
func openRereadable(ctx context.Context, name string, in io.Reader) (file *os.File, closeFile func(), err error) {
	if name != "-" {
		given, err := os.Open(name)
		if err != nil {
			return nil, nil, err
		}
		if _, err := given.Seek(0, io.SeekStart); err == nil {
			return given, func() { given.Close() }, nil
		}
		defer given.Close()
		in = given
	}
	file, err = os.CreateTemp("", "carillon-*.backup")
	if err != nil {
		return nil, nil, fmt.Errorf("copy %s to a temporary file (see TMPDIR): %w", name, err)
	}
	// Where an open file can be removed, nothing is left even if the process is killed. Elsewhere it goes after Close.
	removed := os.Remove(file.Name()) == nil
	closeFile = func() {
		file.Close()
		if !removed {
			os.Remove(file.Name())
		}
	}
	if err := copyUntil(ctx, file, in); err != nil {
		closeFile()
		return nil, nil, fmt.Errorf("copy %s to a temporary file (see TMPDIR): %w", name, err)
	}
	return file, closeFile, nil
}

// copyUntil fills a file and goes back to its start. A terminal cannot be made to give up, so at the end of the context the
// reading is left to the end of the process.
func copyUntil(ctx context.Context, file *os.File, in io.Reader) error {
	copied := make(chan error, 1)
	new(sync.WaitGroup).Go(func() {
		_, err := io.Copy(file, in)
		if err == nil {
			_, err = file.Seek(0, io.SeekStart)
		}
		copied <- err
	})
	select {
	case err := <-copied:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
