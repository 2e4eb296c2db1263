//go:build race

package simulate

// A seed takes ten times as long under the race detector.
const defaultSeeds = 2
