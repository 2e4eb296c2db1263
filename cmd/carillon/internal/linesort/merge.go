package linesort

import (
	"bytes"
	"cmp"
	"container/heap"
	"context"
	"errors"
	"fmt"
	"io"
)

// entry is a line with its key.
type entry struct{ key, line []byte }

// run returns entries in the order of their keys, of equal keys the newest first, and then io.EOF. An entry is valid
// until the next call.
type run func() (entry, error)

// merge writes the newest line of each key. A later run is newer than an earlier one.
func merge(ctx context.Context, runs []run, to io.Writer) error {
	var heads headHeap
	for number, next := range runs {
		if err := heads.advance(&head{next: next, number: number}); err != nil {
			return err
		}
	}
	var lastKey []byte
	for first := true; len(heads) > 0 && ctx.Err() == nil; first = false {
		lowest := heap.Pop(&heads).(*head)
		if first || !bytes.Equal(lowest.key, lastKey) {
			if _, err := to.Write(lowest.line); err != nil {
				return err
			}
			lastKey = append(lastKey[:0], lowest.key...)
		}
		if err := heads.advance(lowest); err != nil {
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

// headHeap has the lowest key on top, and of equal keys the newest.
type headHeap []*head

// advance reads the next entry of a run into its head, and adds that to the heap unless the run has ended.
func (h *headHeap) advance(of *head) (err error) {
	of.entry, err = of.next()
	if errors.Is(err, io.EOF) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read sorted lines from a temporary file: %w", err)
	}
	heap.Push(h, of)
	return nil
}

func (h headHeap) Len() int      { return len(h) }
func (h headHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *headHeap) Push(x any)   { *h = append(*h, x.(*head)) }

func (h headHeap) Less(i, j int) bool {
	return cmp.Or(bytes.Compare(h[i].key, h[j].key), cmp.Compare(h[j].number, h[i].number)) < 0
}

func (h *headHeap) Pop() any {
	last := len(*h) - 1
	popped := (*h)[last]
	*h = (*h)[:last]
	return popped
}
