package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/node"
	"github.com/carillon-timers/carillon/node/archive"
)

// checkedBackup is an open backup file that has been read to its end and found intact.
type checkedBackup struct {
	file       *os.File
	identities archive.Identities
	summary    backupFile
	// tooNew says why this version could not restore the backup; nil if it could. The cluster may be newer than this
	// command, so only restore --check fails for it.
	tooNew error
	// leftover is a temporary file that close must remove; empty if there is none.
	leftover string
}

// openBackup opens a backup and checks it. The location "-" stands for stdin. identityFile may be empty, and so may
// running, the ID of the cluster that is to get the backup.
//
// A restore reads the backup again after the check, and once more if a node dies. A pipe can be read only once, so it is
// copied to a temporary file, and so is a download. The copy is made by the check, which stops at the first damaged
// frame: an endless pipe that is no backup cannot fill the disk. An encrypted backup is copied as it is.
func openBackup(ctx context.Context, location string, stdin io.Reader, identityFile, running string) (*checkedBackup, error) {
	b := &checkedBackup{}
	if identityFile != "" {
		var err error
		b.identities, err = archive.ReadIdentities(identityFile)
		if err != nil {
			return nil, exit.Usagef("invalid --identity: %w", err)
		}
	}
	if location == "-" {
		return b.copy(ctx, location, stdin)
	}
	source, name, err := openLocation(ctx, location, running)
	if err != nil {
		return nil, err
	}
	if file, isFile := source.(*os.File); isFile {
		if _, err := file.Seek(0, io.SeekStart); err == nil {
			b.file = file
			return b.check(ctx, name, file)
		}
	}
	defer source.Close()
	return b.copy(ctx, name, source)
}

func (b *checkedBackup) copy(ctx context.Context, name string, pipe io.Reader) (*checkedBackup, error) {
	file, err := os.CreateTemp("", "carillon-*.backup")
	if err != nil {
		return nil, fmt.Errorf("copy %s to a temporary file (see TMPDIR): %w", name, err)
	}
	b.file = file
	// Where an open file can be removed, nothing is left even if the process is killed.
	if os.Remove(file.Name()) != nil {
		b.leftover = file.Name()
	}
	return b.check(ctx, name, io.TeeReader(pipe, file))
}

// check reads the content to its end. It returns b, or closes b and returns the error.
func (b *checkedBackup) check(ctx context.Context, name string, content io.Reader) (*checkedBackup, error) {
	summary, err := b.readUntilDone(ctx, name, content)
	switch {
	case errors.Is(err, node.ErrNewerBackup):
		b.tooNew = fmt.Errorf("%s: %w", name, err)
	case errors.Is(err, archive.ErrEncrypted):
		b.close()
		return nil, exit.Usagef("%s: %w: give the file with its secret key as --identity", name, err)
	case err != nil:
		b.close()
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	b.summary = summary
	return b, nil
}

// readUntilDone decrypts and checks a backup, but gives up with the context. A read from a terminal cannot be
// interrupted, so in that case the goroutine is left to the end of the process.
func (b *checkedBackup) readUntilDone(ctx context.Context, name string, content io.Reader) (backupFile, error) {
	var summary backupFile
	checked := make(chan error, 1)
	new(sync.WaitGroup).Go(func() {
		plain, encrypted, err := archive.Decrypt(content, b.identities)
		if err == nil {
			var info node.BackupInfo
			info, err = node.CheckBackup(plain)
			summary = summarize(name, info, encrypted)
		}
		checked <- err
	})
	select {
	case err := <-checked:
		return summary, err
	case <-ctx.Done():
		return backupFile{}, context.Cause(ctx)
	}
}

// send has upload read the backup from its start, and again if the cluster fails midway.
func (b *checkedBackup) send(ctx context.Context, s *conn.Session, upload func(content io.Reader) error) error {
	return retryFromStart(ctx, s, func() error {
		if _, err := b.file.Seek(0, io.SeekStart); err != nil {
			return err
		}
		plain, _, err := archive.Decrypt(b.file, b.identities)
		if err != nil {
			return err
		}
		return upload(io.TeeReader(plain, &sentBytes{report: s.Progress()}))
	})
}

// close ignores errors: the file is only read, or is a temporary copy.
func (b *checkedBackup) close() {
	_ = b.file.Close()
	if b.leftover != "" {
		_ = os.Remove(b.leftover)
	}
}

// sentBytes is a writer that reports how much has been written to it.
type sentBytes struct {
	total  int64
	report func(format string, args ...any)
}

func (s *sentBytes) Write(b []byte) (int, error) {
	s.total += int64(len(b))
	s.report("%d MiB sent", s.total>>20)
	return len(b), nil
}
