// Package minheap is a binary heap of values that know their order.
//
// Unlike container/heap it needs no adapter, and it does not box its items, so Push and Pop allocate nothing while the
// heap has capacity. The order in which equal items come out depends only on the sequence of operations, and is the
// same as with container/heap. A Heap is for one goroutine at a time.
package minheap

import "slices"

// keptCapacity is the most capacity that an empty heap keeps. A larger array is released, so memory returns after a
// burst.
const keptCapacity = 8

// Item is a value that a Heap can order.
type Item[T any] interface {
	// Less reports whether the item comes out before another.
	Less(other T) bool
}

// Heap has its least item at index 0. The zero value is an empty heap.
type Heap[T Item[T]] struct {
	// OnMove, if set, is called with each item that is placed at an index. A user of Fix or Remove tracks indexes with
	// it. Set it before the first Push.
	OnMove func(item T, index int)

	items []T
}

// Len returns the number of items.
func (h *Heap[T]) Len() int { return len(h.items) }

// Min returns the least item. The heap must not be empty.
func (h *Heap[T]) Min() T { return h.items[0] }

// Items returns the heap's own array, in which the children of index i are at 2i+1 and 2i+2. The caller must not change
// it. It is valid until the heap changes.
func (h *Heap[T]) Items() []T { return h.items }

// Push adds an item.
func (h *Heap[T]) Push(item T) {
	h.items = append(h.items, item)
	h.place(item, h.up(item, len(h.items)-1))
}

// Pop removes the least item and returns it. The heap must not be empty.
func (h *Heap[T]) Pop() T { return h.Remove(0) }

// Remove removes the item at an index and returns it.
func (h *Heap[T]) Remove(index int) T {
	removed, last := h.items[index], len(h.items)-1
	h.items[index] = h.items[last]
	var zero T
	h.items[last] = zero // for the garbage collector
	h.items = h.items[:last]
	if index < last {
		h.Fix(index)
	}
	h.releaseIfEmpty()
	return removed
}

// Fix restores the order after the item at an index has changed.
func (h *Heap[T]) Fix(index int) {
	item := h.items[index]
	to := h.down(item, index)
	if to == index {
		to = h.up(item, index)
	}
	h.place(item, to)
}

// DeleteFunc removes the items for which del returns true. It takes linear time.
func (h *Heap[T]) DeleteFunc(del func(T) bool) {
	h.items = slices.DeleteFunc(h.items, del)
	for index, item := range slices.Backward(h.items) {
		h.place(item, h.down(item, index))
	}
	h.releaseIfEmpty()
}

// up moves a hole towards the root until item belongs there, and returns its index.
func (h *Heap[T]) up(item T, hole int) int {
	for hole > 0 {
		parent := (hole - 1) / 2
		if !item.Less(h.items[parent]) {
			break
		}
		h.place(h.items[parent], hole)
		hole = parent
	}
	return hole
}

// down moves a hole towards the leaves until item belongs there, and returns its index.
func (h *Heap[T]) down(item T, hole int) int {
	for child := 2*hole + 1; child < len(h.items); child = 2*hole + 1 {
		if right := child + 1; right < len(h.items) && h.items[right].Less(h.items[child]) {
			child = right
		}
		if !h.items[child].Less(item) {
			break
		}
		h.place(h.items[child], hole)
		hole = child
	}
	return hole
}

func (h *Heap[T]) place(item T, index int) {
	h.items[index] = item
	if h.OnMove != nil {
		h.OnMove(item, index)
	}
}

func (h *Heap[T]) releaseIfEmpty() {
	if len(h.items) == 0 && cap(h.items) > keptCapacity {
		h.items = nil
	}
}
