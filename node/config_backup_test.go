package node

import (
	"os"
	"path/filepath"
	"testing"
)

func TestLinksDoNotHideBackupsInTheDataDirectory(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	for link, target := range map[string]string{"link": "data", "chain": filepath.Join(root, "link"), "loop": "loop"} {
		if err := os.Symlink(target, filepath.Join(root, link)); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		dir, to string
		refused bool
	}{
		{"data", "link/x", true},
		{"link", "data/x", true},
		{"data", "chain", true},
		{"link", "data2", false},
		{"data", "loop/x", false},
	} {
		err := BackupConfig{To: filepath.Join(root, c.to)}.validate(filepath.Join(root, c.dir))
		if (err != nil) != c.refused {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
