package shard

import "testing"

// scaled is n, or a part of it under -short: the race detector is ten times as slow, and make test has run the whole.
func scaled[T ~int | ~int64 | ~uint64](n T) T {
	const part = 5
	if testing.Short() {
		return max(1, n/part)
	}
	return n
}
