//go:build !linux

package datadir

import "os"

// identify does not know. A copy of a data directory is then found only by what the other nodes remember of it.
func identify(*os.File) *fileIdentity { return nil }

// touch matters only where identify knows.
func touch(string) {}
