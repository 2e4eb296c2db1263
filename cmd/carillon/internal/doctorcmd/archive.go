package doctorcmd

import (
	"archive/tar"
	"archive/zip"
	"compress/gzip"
	"errors"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/shard/disk"
)

// archiveRoot is the directory that unpacking a bundle makes.
const archiveRoot = "carillon-bundle/"

// writeArchive writes files into an archive that only its owner can read. An existing file is replaced only by a complete one.
func writeArchive(name string, files map[string][]byte) error {
	write := writeZip
	if strings.HasSuffix(name, ".tar.gz") || strings.HasSuffix(name, ".tgz") {
		write = writeTar
	}
	return disk.Replace(name, func(file *os.File) error { return write(file, files) })
}

func writeZip(out io.Writer, files map[string][]byte) error {
	archive := zip.NewWriter(out)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		entry, err := archive.CreateHeader(&zip.FileHeader{Name: archiveRoot + name, Method: zip.Deflate, Modified: time.Now()})
		if err != nil {
			return err
		}
		if _, err := entry.Write(files[name]); err != nil {
			return err
		}
	}
	return archive.Close()
}

func writeTar(out io.Writer, files map[string][]byte) error {
	compressed := gzip.NewWriter(out)
	archive := tar.NewWriter(compressed)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		header := &tar.Header{
			Name:    archiveRoot + name,
			Size:    int64(len(files[name])),
			Mode:    0o644,
			ModTime: time.Now().Truncate(time.Second),
		}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		if _, err := archive.Write(files[name]); err != nil {
			return err
		}
	}
	return errors.Join(archive.Close(), compressed.Close())
}
