package local

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// The ioctl EXT4_IOC_SHUTDOWN, and its flag that drops both the data and the journal that have not been flushed.
const (
	shutdownRequest   = 0x8004587d
	shutdownUnflushed = 2
)

// Disk is an ext4 file system in an image file, mounted through a loop device. It needs root.
type Disk struct {
	dir, image string
	// device stays the same for all mounts, as that of a real disk does.
	device  string
	mounted bool
}

// NewDisk makes the directory dir, and mounts a new file system of a size such as "900M" there. The image is dir.img.
func NewDisk(dir, size string) (*Disk, error) {
	d := &Disk{dir: dir, image: dir + ".img"}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return nil, err
	}
	if _, err := Command("mkfs.ext4", "-q", d.image, size); err != nil {
		return nil, err
	}
	var err error
	if d.device, err = Command("losetup", "--find", "--show", d.image); err != nil {
		return nil, err
	}
	if err := d.mount(); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// mount turns off that ext4 flushes a file which replaces another, since that would hide a missing flush.
func (d *Disk) mount() error {
	_, err := Command("mount", "-t", "ext4", "-o", "noauto_da_alloc", d.device, d.dir)
	d.mounted = err == nil
	return err
}

func (d *Disk) unmount() error {
	if !d.mounted {
		return nil
	}
	_, err := Command("umount", d.dir)
	d.mounted = err != nil
	return err
}

// Close unmounts the disk and frees its loop device. The image stays.
func (d *Disk) Close() error {
	unmounted := d.unmount()
	_, err := Command("losetup", "--detach", d.device)
	return errors.Join(unmounted, err)
}

// witness is a file that is written just before a power cut, and not flushed.
const witness = "unflushed"

// PowerOff shuts the file system down without a flush. What is only in the page cache is lost, and all further I/O fails.
func (d *Disk) PowerOff() error {
	root, err := d.openRoot()
	if err != nil {
		return err
	}
	defer root.Close()
	if err := os.WriteFile(filepath.Join(d.dir, witness), []byte(witness), 0o644); err != nil {
		return err
	}
	if err := unix.IoctlSetPointerInt(int(root.Fd()), shutdownRequest, shutdownUnflushed); err != nil {
		return fmt.Errorf("shut down %s: %w", d.dir, err)
	}
	return nil
}

// PowerOn mounts the disk anew, once no process has a file open on it. It fails if PowerOff has lost nothing.
func (d *Disk) PowerOn() error {
	if err := d.unmount(); err != nil {
		return err
	}
	if err := d.mount(); err != nil {
		return err
	}
	path := filepath.Join(d.dir, witness)
	if text, _ := os.ReadFile(path); string(text) == witness { // mostly there is no such file
		return fmt.Errorf("%s has survived the power cut without a flush", path)
	}
	return os.RemoveAll(path)
}

// openRoot opens the mount point, and fails unless the open directory lies on a loop device of the disk's own image.
// Without its mount, the directory belongs to the machine's file system, which a shutdown must never hit.
func (d *Disk) openRoot() (*os.File, error) {
	root, err := os.Open(d.dir)
	if err != nil {
		return nil, err
	}
	if err := d.holds(root); err != nil {
		return nil, errors.Join(fmt.Errorf("%s is not a mount of %s: %w", d.dir, d.image, err), root.Close())
	}
	return root, nil
}

func (d *Disk) holds(f *os.File) error {
	var stat unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &stat); err != nil {
		return err
	}
	name, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/loop/backing_file", unix.Major(stat.Dev), unix.Minor(stat.Dev)))
	if err != nil {
		return err
	}
	backing, err := os.Stat(strings.TrimSuffix(string(name), "\n"))
	if err != nil {
		return err
	}
	image, err := os.Stat(d.image)
	if err != nil {
		return err
	}
	if !os.SameFile(backing, image) {
		return fmt.Errorf("it lies in %s", backing.Name())
	}
	return nil
}

// Command runs a program to its end, and returns its standard output without the space around it.
func Command(words ...string) (string, error) {
	var complaint strings.Builder
	cmd := exec.Command(words[0], words[1:]...)
	cmd.Stderr = &complaint
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", strings.Join(words, " "), err, &complaint)
	}
	return strings.TrimSpace(string(out)), nil
}
