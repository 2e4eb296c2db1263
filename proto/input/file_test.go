package input

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// --token-file /dev/zero was read until the memory ran out.
func TestReadSettingsIsBounded(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "token")
	if _, err := ReadSettings(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing file: %v", err)
	}
	if err := os.WriteFile(path, make([]byte, MaxSettingsBytes), 0o600); err != nil {
		t.Fatal(err)
	}
	if content, err := ReadSettings(path); err != nil || len(content) != MaxSettingsBytes {
		t.Errorf("the largest file: %d bytes, %v", len(content), err)
	}
	if _, err := ReadSettings("/dev/zero"); err == nil || !strings.Contains(err.Error(), "at most 8 MiB") {
		t.Errorf("an endless file: %v", err)
	}
}
