package local

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A directory whose mount has failed lies on the machine's own file system. The test calls the guard alone, and never
// PowerOff, so that a broken guard does no harm.
func TestADirectoryWithoutItsMountIsRefused(t *testing.T) {
	t.Parallel()
	d := &Disk{dir: t.TempDir(), image: filepath.Join(t.TempDir(), "n1.img"), mounted: true}
	if err := os.WriteFile(d.image, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := d.openRoot(); err == nil || !strings.Contains(err.Error(), "is not a mount of") {
		t.Errorf("got %v, want a refusal", err)
	}
}
