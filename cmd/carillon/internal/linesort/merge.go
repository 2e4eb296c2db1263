package linesort

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/carillon-timers/carillon/wheel/minheap"
)

// entry is a line with its key.
type entry struct{ key, line []byte }

// run returns entries in the order of their keys, of equal keys the newest first, and then io.EOF. An entry is valid
// until the next call.
type run func() (entry, error)

// merge writes the newest line of each key. A later run is newer than an earlier one.
func merge(ctx context.Context, runs []run, to io.Writer) error {
	var heads minheap.Heap[*head]
	for number, next := range runs {
		if err := advance(&heads, &head{next: next, number: number}); err != nil {
			return err
		}
	}
	var lastKey []byte
	for first := true; heads.Len() > 0 && ctx.Err() == nil; first = false {
		lowest := heads.Pop()
		if first || !bytes.Equal(lowest.key, lastKey) {
			if _, err := to.Write(lowest.line); err != nil {
				return err
			}
			lastKey = append(lastKey[:0], lowest.key...)
		}
		if err := advance(&heads, lowest); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// head is the entry of a run that is next to be merged.
type head struct {
	entry
	next   run
	number int
}

// Less puts the lowest key first, and of equal keys the newest.
func (h *head) Less(other *head) bool {
	return cmp.Or(bytes.Compare(h.key, other.key), cmp.Compare(other.number, h.number)) < 0
}

// advance reads the next entry of a run into its head, and adds that to the heap unless the run has ended.
func advance(heads *minheap.Heap[*head], of *head) (err error) {
	of.entry, err = of.next()
	if errors.Is(err, io.EOF) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read sorted lines from a temporary file: %w", err)
	}
	heads.Push(of)
	return nil
}
