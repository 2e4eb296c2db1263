//go:build !linux

package resources

// VolatileFileSystem is empty: only Linux is asked.
func VolatileFileSystem(string) string { return "" }
