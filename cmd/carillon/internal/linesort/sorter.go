package linesort

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
)

// ErrTempFile is wrapped by the error of a temporary file that cannot be created or written. No line has been passed on then.
var ErrTempFile = errors.New("cannot sort in a temporary file (see TMPDIR)")

// Sorter collects lines, and writes them in the order of their keys. It must be closed.
type Sorter struct {
	memoryBytes int // set before sharing

	// mu guards what follows. It is held while a run is written: callers must wait then, or memory would have no bound.
	mu sync.Mutex
	// text has the key and the line of each of items, one behind the other.
	text  []byte
	items []item
	runs  runFile
}

// item is where a key and its line lie in Sorter.text.
type item struct{ key, line, end int }

// New returns a Sorter that keeps about so many bytes of lines in memory.
func New(memoryBytes int) *Sorter { return &Sorter{memoryBytes: memoryBytes} }

// Add copies a line, which includes its line end.
func (s *Sorter) Add(key string, line []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	begin := len(s.text)
	s.text = append(append(s.text, key...), line...)
	s.items = append(s.items, item{key: begin, line: begin + len(key), end: len(s.text)})
	if len(s.text) < s.memoryBytes {
		return nil
	}
	err := s.runs.write(s.sorted())
	s.text, s.items = s.text[:0], s.items[:0]
	if err != nil {
		return fmt.Errorf("%w: %w", ErrTempFile, err)
	}
	return nil
}

// WriteAll writes the lines. It is called once, after the last Add has returned, and only if none has failed.
func (s *Sorter) WriteAll(ctx context.Context, to io.Writer) error {
	return merge(ctx, append(s.runs.readers(), s.sorted()), to)
}

// Close deletes the temporary file.
func (s *Sorter) Close() { s.runs.close() }

// sorted returns the lines in memory as a run.
func (s *Sorter) sorted() run {
	keyOf := func(it item) []byte { return s.text[it.key:it.line] }
	slices.SortFunc(s.items, func(a, b item) int {
		return cmp.Or(bytes.Compare(keyOf(a), keyOf(b)), cmp.Compare(b.key, a.key))
	})
	rest := s.items
	return func() (entry, error) {
		if len(rest) == 0 {
			return entry{}, io.EOF
		}
		it := rest[0]
		rest = rest[1:]
		return entry{key: keyOf(it), line: s.text[it.line:it.end]}, nil
	}
}
