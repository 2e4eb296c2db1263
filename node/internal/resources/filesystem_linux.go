package resources

import "golang.org/x/sys/unix"

// VolatileFileSystem names the file system of a directory if that ends with the machine's memory or with the container.
// It is empty for any other, and if the directory cannot be read.
func VolatileFileSystem(dir string) string {
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil {
		return ""
	}
	switch uint32(stat.Type) {
	case unix.TMPFS_MAGIC:
		return "tmpfs"
	case unix.RAMFS_MAGIC:
		return "ramfs"
	case unix.OVERLAYFS_SUPER_MAGIC:
		return "overlay"
	}
	return ""
}
