package group

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/carillon-timers/carillon/shard/raftlib"
)

// Bolt files go from version to version and back, with and without checksums.
func TestBoltFilesOfOtherVersions(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), boltFile)
	old, err := raftboltdb.NewBoltStore(path)
	if err != nil {
		t.Fatal(err)
	}
	first := &raft.Log{Index: 1, Term: 2, Data: []byte("from an older version")}
	err = errors.Join(
		old.StoreLog(first),
		old.SetUint64([]byte(raftlib.KeyCurrentTerm), 9),
		old.Set([]byte(raftlib.KeyVoteCandidate), []byte("n1")),
		old.Close(),
	)
	if err != nil {
		t.Fatal(err)
	}
	store, err := OpenBolt(path)
	if err != nil {
		t.Fatal(err)
	}
	if term, err := store.GetUint64([]byte(raftlib.KeyCurrentTerm)); err != nil || term != 9 {
		t.Errorf("term %x, %v", term, err)
	}
	second := &raft.Log{Index: 2, Term: 3, Data: []byte("of this version"), Extensions: []byte("more")}
	err = errors.Join(
		store.StoreLog(second),
		store.SetUint64([]byte(raftlib.KeyCurrentTerm), 7),
		store.Set([]byte(raftlib.KeyVoteCandidate), []byte("candidate-2")),
	)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []*raft.Log{first, second} {
		var got raft.Log
		err := store.GetLog(want.Index, &got)
		if err != nil ||
			!bytes.Equal(got.Data, want.Data) ||
			!bytes.Equal(got.Extensions, want.Extensions) ||
			got.Term != want.Term {
			t.Errorf("got %+v, want %+v: %v", got, want, err)
		}
	}
	if got, err := store.Get([]byte(raftlib.KeyVoteCandidate)); err != nil || string(got) != "candidate-2" {
		t.Errorf("got %q, %v", got, err)
	}
	if err := store.Close(); err != nil {
		t.Fatal(err)
	}
	if old, err = raftboltdb.NewBoltStore(path); err != nil {
		t.Fatal(err)
	}
	if term, err := old.GetUint64([]byte(raftlib.KeyCurrentTerm)); err != nil || term != 7 {
		t.Errorf("an older version reads term %d, %v", term, err)
	}
	if err := old.Close(); err != nil {
		t.Fatal(err)
	}
}

// bbolt has no checksum of what it keeps: a changed bit in a term or in an entry was believed.
func TestBoltWithAChangedBit(t *testing.T) {
	t.Parallel()
	for name, text := range map[string]string{
		"an entry": "what is looked for", "a vote": "candidate-2", "a term": raftlib.KeyCurrentTerm + "\x00\x00\x00\x00\x00\x00\x00\x07",
	} {
		path := filepath.Join(t.TempDir(), boltFile)
		store, err := OpenBolt(path)
		if err != nil {
			t.Fatal(err)
		}
		err = errors.Join(store.StoreLog(&raft.Log{Index: 1, Term: 3, Data: []byte("what is looked for")}),
			store.SetUint64([]byte(raftlib.KeyCurrentTerm), 7),
			store.Set([]byte(raftlib.KeyVoteCandidate), []byte("candidate-2")),
			store.Close())
		if err != nil {
			t.Fatal(err)
		}
		whole, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		changed := []byte(text)
		changed[len(changed)-1] ^= 4
		rotten := bytes.ReplaceAll(whole, []byte(text), changed) // older pages may hold it, too
		if bytes.Equal(rotten, whole) {
			t.Fatalf("%s is not found", name)
		}
		if err := os.WriteFile(path, rotten, 0o600); err != nil {
			t.Fatal(err)
		}
		var damaged *DamagedError
		if store, err := OpenBolt(path); !errors.As(err, &damaged) {
			t.Errorf("%s with a changed bit: %v, %v", name, store, err)
		}
	}
}
