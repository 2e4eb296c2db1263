package settings

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"go.yaml.in/yaml/v3"
)

// The file was emptied and then written, so a crash or a full disk lost all contexts.
func TestSaveReplacesTheFileBehindALink(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	target, link := filepath.Join(t.TempDir(), "target"), filepath.Join(t.TempDir(), "config.yaml")
	must(os.WriteFile(target, []byte("addr: old\n"), 0o600))
	must(os.Chmod(target, 0o640))
	must(os.Symlink(target, link))
	reader, err := os.Open(link)
	must(err)
	defer reader.Close()

	f := &File{path: link}
	must(yaml.Unmarshal([]byte("addr: new\n"), &f.doc))
	must(f.Save())

	if old, _ := io.ReadAll(reader); string(old) != "addr: old\n" {
		t.Errorf("the old file was written in place: %q", old)
	}
	info, err := os.Stat(target)
	must(err)
	if saved, _ := os.ReadFile(target); string(saved) != "addr: new\n" || info.Mode() != 0o640 {
		t.Errorf("got %q with mode %v, want the new text with the old mode", saved, info.Mode())
	}
}
