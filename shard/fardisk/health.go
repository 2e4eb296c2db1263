package fardisk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
)

var errClosed = errors.New("far-timer store is closed")

// health remembers the first damage that a store has met. It is also Pebble's logger.
type health struct {
	logger *slog.Logger
	first  atomic.Pointer[error]
}

// damage returns the first damage, or nil.
func (h *health) damage() error {
	if first := h.first.Load(); first != nil {
		return *first
	}
	return nil
}

// damaged records err as damage, and returns it as such.
func (h *health) damaged(err error) error {
	if !errors.Is(err, farstore.ErrDamaged) {
		err = fmt.Errorf("%w: %w", farstore.ErrDamaged, err)
	}
	if h.first.CompareAndSwap(nil, &err) {
		h.logger.Warn("far-timer store is damaged", "err", err)
	}
	return err
}

// classify takes an error of Pebble's, or nil. Damage outranks it, whoever has met that.
func (h *health) classify(err error) error {
	if err != nil && pebble.IsCorruptionError(err) {
		_ = h.damaged(err) // usually Pebble has reported it already, with the name of the table
	}
	if damage := h.damage(); damage != nil {
		return damage
	}
	return err
}

// classifyRead takes the result of opening or reading a file that must exist with a known size.
func (h *health) classifyRead(err error) error {
	if err == nil {
		return nil
	}
	// File systems with checksums of their own report a mismatch as EIO or EBADMSG.
	for _, sign := range []error{fs.ErrNotExist, io.EOF, syscall.EIO, syscall.EBADMSG} {
		if errors.Is(err, sign) {
			return h.damaged(err)
		}
	}
	return err
}

// Infof implements pebble.Logger.
func (h *health) Infof(format string, args ...any) {
	if h.logger.Enabled(context.Background(), slog.LevelDebug) {
		h.logger.Debug("far-timer store event", "detail", fmt.Sprintf(format, args...))
	}
}

// Errorf implements pebble.Logger.
func (h *health) Errorf(format string, args ...any) {
	h.logger.Warn("far-timer store problem", "detail", fmt.Sprintf(format, args...))
}

// Fatalf implements pebble.Logger. With the MANIFEST in memory, Pebble calls it only for a broken invariant. That ends
// the use of this store, not the process: the replica gets its state from another.
func (h *health) Fatalf(format string, args ...any) {
	_ = h.damaged(fmt.Errorf(format, args...))
}
