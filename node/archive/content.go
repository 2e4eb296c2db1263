package archive

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"sync"

	"filippo.io/age"
)

// Content is a backup on its way into storage.
type Content struct {
	From io.Reader
	// Verify must read the backup to its end, and fail if it is not intact. It sees the bytes before they are encrypted,
	// so a node can verify what it has no key to decrypt.
	Verify func(io.Reader) error
	// Recipients are those who can decrypt the file. Without any, it is not encrypted.
	Recipients Recipients
}

// Copy verifies and encrypts the backup on its way to a writer that cannot be read back.
func (c Content) Copy(to io.Writer) error {
	_, err := c.write(to)
	return err
}

func (c Content) write(to io.Writer) (digest, error) {
	hash := sha256.New()
	to = io.MultiWriter(to, hash)
	finish := func() error { return nil }
	if len(c.Recipients) > 0 {
		encrypted, err := age.Encrypt(to, c.Recipients...)
		if err != nil {
			return nil, err
		}
		to, finish = encrypted, encrypted.Close
	}
	if err := c.Verify(io.TeeReader(c.From, to)); err != nil {
		return nil, err
	}
	if err := finish(); err != nil {
		return nil, err
	}
	return hash.Sum(nil), nil
}

// digest is the SHA-256 of a file as it was written.
type digest []byte

func (d digest) compare(stored io.Reader) error {
	hash := sha256.New()
	if _, err := io.Copy(hash, stored); err != nil {
		return fmt.Errorf("read the backup back: %w", err)
	}
	if !bytes.Equal(hash.Sum(nil), d) {
		return errors.New("read the backup back: the storage returns other bytes than were written")
	}
	return nil
}

// Pipe returns a reader of what write writes. The reader ends with the error of write, if there is one. Close cancels
// the context of write, and waits until it has returned.
func Pipe(ctx context.Context, write func(context.Context, io.Writer) error) io.ReadCloser {
	ctx, cancel := context.WithCancel(ctx)
	reader, writer := io.Pipe()
	p := &pipe{PipeReader: reader, cancel: cancel}
	p.writing.Go(func() {
		err := write(ctx, writer)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			err = errors.New(err.Error()) // a reader must not take a failure for the end
		}
		writer.CloseWithError(err)
	})
	return p
}

type pipe struct {
	*io.PipeReader
	cancel  context.CancelFunc
	writing sync.WaitGroup
}

func (p *pipe) Close() error {
	p.cancel()
	defer p.writing.Wait()
	return p.PipeReader.Close()
}
