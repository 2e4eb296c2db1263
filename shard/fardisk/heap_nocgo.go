//go:build !cgo

package fardisk

// CacheInHeap tells whether the bytes of a Cache are part of the Go heap. With cgo, Pebble takes them from malloc.
const CacheInHeap = true
