package linesort

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The model is a map, whose keys are sorted at the end.
func TestSorterAgreesWithAMap(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 0))
		sorter, model := New(1+random.IntN(1<<random.IntN(20))), map[string]string{}
		for i := range random.IntN(300) {
			key := strings.Repeat("k\n", random.IntN(3)) + strings.Repeat(fmt.Sprint(random.IntN(50)), random.IntN(2))
			model[key] = fmt.Sprintln(i, strings.Repeat("x", random.IntN(1<<random.IntN(18))))
			if err := sorter.Add(key, []byte(model[key])); err != nil {
				t.Fatal(err)
			}
		}
		var got, want strings.Builder
		for _, key := range slices.Sorted(maps.Keys(model)) {
			want.WriteString(model[key])
		}
		if err := sorter.WriteAll(t.Context(), &got); err != nil || got.String() != want.String() {
			t.Fatalf("seed %d: got %.300q, %v; want %.300q", seed, got.String(), err, want.String())
		}
		if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
			t.Fatalf("seed %d: a process that is killed now would leave %v, %v", seed, files, err)
		}
		sorter.Close()
	}
}

func TestOnlyWhatExceedsMemoryNeedsAFile(t *testing.T) {
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	sorter := New(10)
	defer sorter.Close()
	if err := sorter.Add("a", []byte("one\n")); err != nil {
		t.Fatal(err)
	}
	if err := sorter.Add("b", []byte("and two\n")); !errors.Is(err, ErrTempFile) || !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v, want ErrTempFile with its cause", err)
	}
}

func TestWriteAllEndsWithItsContext(t *testing.T) {
	t.Parallel()
	sorter := New(100)
	defer sorter.Close()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := errors.Join(sorter.Add("a", []byte("one\n")), sorter.WriteAll(ctx, io.Discard)); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want %v", err, context.Canceled)
	}
}
