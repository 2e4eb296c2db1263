package group

import (
	"bytes"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/raftlib"
)

// While the file is copied, Raft cuts the head, replaces the tail and votes. The new file has all of that, and no entry
// that was deleted before.
func TestBoltLogIsRewrittenBesideWrites(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		path := filepath.Join(t.TempDir(), boltFile)
		log, err := openBoltLog(path)
		check(err)
		store := func(first, last, term uint64, text string) {
			for index := first; index <= last; index++ {
				check(log.StoreLog(&raft.Log{Index: index, Term: term, Data: []byte(text)}))
			}
		}
		store(1, 5, 1, "secret")
		store(6, 20, 1, "kept")
		check(log.DeleteRange(1, 5))

		var eraser sync.WaitGroup
		eraser.Go(func() { err = log.erase(t.Context(), func(error) {}) })
		synctest.Wait() // it rests after its first transaction
		check(log.DeleteRange(6, 9))
		check(log.DeleteRange(15, 20))
		store(15, 17, 2, "kept")
		check(log.SetUint64([]byte(raftlib.KeyCurrentTerm), 2))
		eraser.Wait()
		check(err)
		store(18, 18, 2, "kept")
		check(log.close())

		if content, _ := os.ReadFile(path); bytes.Contains(content, []byte("secret")) {
			t.Error("the file has a deleted entry")
		}
		log, err = openBoltLog(path)
		check(err)
		defer log.close()
		var terms []byte
		for index := uint64(9); index <= 20; index++ {
			var entry raft.Log
			_ = log.GetLog(index, &entry) // one that is missing has the term 0
			terms = append(terms, '0'+byte(entry.Term))
		}
		if want := "011111222200"; string(terms) != want {
			t.Errorf("the entries from 9 on have the terms %s, want %s", terms, want)
		}
		if term, err := log.GetUint64([]byte(raftlib.KeyCurrentTerm)); term != 2 {
			t.Errorf("the term is %d (%v), want 2", term, err)
		}
	})
}
