package fardisk

import (
	"hash/maphash"
	"math/bits"
	"sync/atomic"
)

// bloomBlock is one line of the processor's cache. A key sets one bit in each word of one block.
type bloomBlock [8]atomic.Uint64

const bloomBlockBytes = 64

// bloomFilter is a set of keys that may take an absent key for a member, and never the reverse. It is wrong about 0.1% of
// absent keys with 16 bits for each member, and about 1.7% with 9 bits. Any goroutine may call any method.
type bloomFilter struct {
	seed   maphash.Seed
	blocks []bloomBlock
	// spare is how many more keys it was made for. It takes any number, and is wrong ever more often.
	spare atomic.Int64
}

func newBloomFilter(bytes, forKeys int64) *bloomFilter {
	f := &bloomFilter{seed: maphash.MakeSeed(), blocks: make([]bloomBlock, max(1, bytes/bloomBlockBytes))}
	f.spare.Store(forKeys)
	return f
}

// place returns the block of a key, and six bits for each of its words, from the top down.
func (f *bloomFilter) place(key []byte) (block *bloomBlock, positions uint64) {
	const mixer = 0x9e3779b97f4a7c15 // the top bits of the hash choose the block, so they alone would be alike within it
	hash := maphash.Bytes(f.seed, key)
	index, _ := bits.Mul64(hash, uint64(len(f.blocks)))
	return &f.blocks[index], hash * mixer
}

func (f *bloomFilter) add(key []byte) {
	block, positions := f.place(key)
	for word := range block {
		block[word].Or(1 << (positions >> 58))
		positions <<= 6
	}
	f.spare.Add(-1)
}

func (f *bloomFilter) mayHave(key []byte) bool {
	block, positions := f.place(key)
	for word := range block {
		if block[word].Load()&(1<<(positions>>58)) == 0 {
			return false
		}
		positions <<= 6
	}
	return true
}
