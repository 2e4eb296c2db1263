package input

import (
	"fmt"
	"io"
	"os"
)

// MaxSettingsBytes bounds a file of settings, secrets, keys or certificates.
const MaxSettingsBytes = 8 << 20

// ReadSettings is os.ReadFile for a file that is small by its nature. It refuses one of more than MaxSettingsBytes, so
// that a wrong path, as /dev/zero or a backup, does not exhaust the memory. That error does not name the file.
func ReadSettings(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	content, err := io.ReadAll(io.LimitReader(file, MaxSettingsBytes+1))
	if len(content) > MaxSettingsBytes {
		return nil, fmt.Errorf("the file is too large: expected at most %d MiB", MaxSettingsBytes>>20)
	}
	return content, err
}
