package archive

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"filippo.io/age"
	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// startS3 runs an S3 server on loopback, and returns the query of its URLs. While rots is set, reads return other bytes.
func startS3(t *testing.T) (query string, rots *atomic.Bool) {
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test")
	backend := s3mem.New()
	if err := backend.CreateBucket("backups"); err != nil {
		t.Fatal(err)
	}
	s3, rots := gofakes3.New(backend).Server(), new(atomic.Bool)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if rots.Load() && r.Method == http.MethodGet && r.URL.RawQuery == "" {
			w = upperCase{w}
		}
		s3.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return "?region=us-east-1&endpoint=" + server.URL, rots
}

type upperCase struct{ http.ResponseWriter }

func (w upperCase) Write(b []byte) (int, error) { return w.ResponseWriter.Write(bytes.ToUpper(b)) }

func eachStorage(t *testing.T, test func(t *testing.T, a *Archive)) {
	query, _ := startS3(t)
	for name, location := range map[string]string{
		"directory": t.TempDir(),
		"bucket":    "s3://backups" + query,
		"prefix":    "s3://backups/prod/eu west/" + query,
	} {
		t.Run(name, func(t *testing.T) { test(t, must(New(location))) })
	}
}

func plain(text string) Content {
	return Content{From: strings.NewReader(text), Verify: func(r io.Reader) error { _, err := io.ReadAll(r); return err }}
}

func read(t *testing.T, location string) []byte {
	t.Helper()
	a, name, err := Split(location)
	if err != nil {
		t.Fatal(err)
	}
	file := must(a.Open(t.Context(), name))
	defer file.Close()
	return must(io.ReadAll(file))
}

func TestOnlyWholeBackupsAreSaved(t *testing.T) {
	eachStorage(t, func(t *testing.T, a *Archive) {
		location := must(a.Save(t.Context(), "b", plain("first")))
		broken := errors.New("broken")
		cutOff := plain("")
		cutOff.From = io.MultiReader(strings.NewReader("second"), iotest.ErrReader(io.ErrUnexpectedEOF))
		damaged := plain("third")
		damaged.Verify = func(r io.Reader) error { _, _ = io.ReadAll(r); return broken }
		for _, content := range []Content{cutOff, damaged} {
			if _, err := a.Save(t.Context(), "b", content); err == nil {
				t.Error("a backup that is not whole was saved")
			}
		}
		if got, files := read(t, location), must(a.storage.list(t.Context())); string(got) != "first" || files["b"] != 5 {
			t.Errorf("got %q, and the files %v", got, files)
		}
		if _, err := a.Open(t.Context(), "c"); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("a file that is not there: %v", err)
		}
	})
}

func TestUploadInParts(t *testing.T) {
	query, _ := startS3(t)
	text := strings.Repeat("0123456789", partBytes/10+100)
	location := must(must(New("s3://backups"+query)).Save(t.Context(), "large", plain(text)))
	if got := read(t, location); string(got) != text {
		t.Errorf("got %d of %d bytes, or other ones", len(got), len(text))
	}
}

func TestBackupThatReadsBackWrongIsRemoved(t *testing.T) {
	query, rots := startS3(t)
	rots.Store(true)
	a := must(New("s3://backups" + query))
	_, err := a.Save(t.Context(), "b", plain("timers"))
	if files := must(a.storage.list(t.Context())); !strings.Contains(fmt.Sprint(err), "other bytes") || len(files) > 0 {
		t.Errorf("got %v, and the files %v", err, files)
	}
}

func TestPruneDeletesOnlyOwnBackups(t *testing.T) {
	own, other := strings.Repeat("a", 32), strings.Repeat("b", 32)
	at := func(hour int) time.Time { return time.Date(2030, 1, 2, hour, 0, 0, 0, time.UTC) }
	name := func(hour int) string { return Backup{ClusterID: own, Taken: at(hour)}.Name() }
	partial := func(hour int) string { return Backup{ClusterID: own, Taken: at(hour), Partial: true}.Name() }
	stay := []string{
		name(20), // of a clock that was wrong
		partial(9), partial(8),
		name(6), name(4) + ".age",
		name(9) + ".part123",
		Backup{ClusterID: other, Taken: at(0)}.Name(),
		"timers.backup", name(0) + ".keep", "copy-of-" + name(0),
	}
	superfluous := []string{partial(7), partial(5), name(3), name(1) + ".age", name(2) + ".part123"}
	eachStorage(t, func(t *testing.T, a *Archive) {
		for _, file := range slices.Concat(stay, superfluous) {
			must(a.Save(t.Context(), file, plain("x")))
		}
		if err := a.Prune(t.Context(), Backup{ClusterID: own, Taken: at(9)}, 2); err != nil {
			t.Fatal(err)
		}
		files := must(a.storage.list(t.Context()))
		maps.DeleteFunc(files, func(file string, _ int64) bool { return strings.HasSuffix(file, "/") }) // other prefixes
		if got := slices.Sorted(maps.Keys(files)); !slices.Equal(got, slices.Sorted(slices.Values(stay))) {
			t.Errorf("got %q, want %q", got, stay)
		}
		if all := must(a.List(t.Context())); len(all) != 6 || !all[0].Taken.Equal(at(20)) || !all[1].Partial || !all[4].Encrypted {
			t.Errorf("got the list %+v", all)
		}
	})
}

func TestEncryption(t *testing.T) {
	t.Parallel()
	keys := []*age.X25519Identity{must(age.GenerateX25519Identity()), must(age.GenerateX25519Identity())}
	content := plain("secret payload")
	content.Recipients = must(ParseRecipients([]string{keys[0].Recipient().String(), " " + keys[1].Recipient().String()}))
	stored := read(t, must(must(New(t.TempDir())).Save(t.Context(), "b", content)))
	if bytes.Contains(stored, []byte("payload")) {
		t.Error("the file is not encrypted")
	}
	for _, key := range keys {
		file := filepath.Join(t.TempDir(), "key")
		if err := os.WriteFile(file, []byte("\ufeff# saved on Windows\r\n"+key.String()+"\r\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		decrypted, encrypted, err := Decrypt(bytes.NewReader(stored), must(ReadIdentities(file)))
		if err != nil || !encrypted || string(must(io.ReadAll(decrypted))) != "secret payload" {
			t.Errorf("got %v and %v", encrypted, err)
		}
	}
	for want, identities := range map[string]Identities{"is encrypted": nil, "another key": {must(age.GenerateX25519Identity())}} {
		if _, _, err := Decrypt(bytes.NewReader(stored), identities); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestErrorsShowNoSecret(t *testing.T) {
	t.Parallel()
	secret := must(age.GenerateX25519Identity()).String()
	_, recipientErr := ParseRecipients([]string{secret})
	_, identityErr := ReadIdentities(secret)
	errs := []error{recipientErr, identityErr}
	for _, location := range []string{
		"s3://key:" + secret + "@backups",
		"s3://key:a/" + secret + "@backups",
		"s3://backups?secret=" + secret,
		"s3://backups?credentials=" + secret,
		"s3://backups?endpoint=http://key:" + secret + "@127.0.0.1:1",
		"s3://127.0.0.1:1/" + secret,
		"https://127.0.0.1:1/" + secret,
	} {
		_, err := New(location)
		errs = append(errs, err)
	}
	for i, err := range errs {
		if !strings.Contains(fmt.Sprint(err), "expected") || strings.Contains(err.Error(), secret) {
			t.Errorf("case %d: %v", i, err)
		}
	}
}

func TestMistypedURLIsNoPath(t *testing.T) {
	t.Parallel()
	for _, location := range []string{"s3:/bucket/x", "S3:bucket/x", "s3:1st/x", "s3//bucket/x", "gs:/bucket/x", "nas:/x"} {
		_, newErr := New(location)
		if _, _, splitErr := Split(location); newErr == nil || splitErr == nil {
			t.Errorf("%s: got %v and %v, want two errors", location, newErr, splitErr)
		}
	}
	for _, path := range []string{"./s3:/x", "/mnt/s3:/x", "s3/x", "at07:30.backup", "b-2030-01-01T07:30:00Z", `C:\backups`} {
		if IsURL(path) {
			t.Errorf("%s counts as a URL", path)
		}
	}
}
