package datadir

import (
	"os"

	"golang.org/x/sys/unix"
)

// identify returns nil if the system does not tell.
func identify(f *os.File) *fileIdentity {
	const wanted = unix.STATX_INO | unix.STATX_BTIME | unix.STATX_CTIME
	var stat unix.Statx_t
	if err := unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, wanted, &stat); err != nil {
		return nil
	}
	identity := &fileIdentity{Inode: stat.Ino, Changed: unixNanos(stat.Ctime)}
	if stat.Mask&unix.STATX_BTIME != 0 {
		identity.Born = unixNanos(stat.Btime)
	}
	return identity
}

func unixNanos(t unix.StatxTimestamp) int64 { return t.Sec*1e9 + int64(t.Nsec) }

// touch sets a file's modification time to the present.
func touch(path string) {
	_ = unix.Utimes(path, nil) // if it fails, the other nodes still notice a directory that was set back
}
