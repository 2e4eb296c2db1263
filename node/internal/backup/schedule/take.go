package schedule

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/carillon-timers/carillon/node/archive"
	"github.com/carillon-timers/carillon/node/internal/backup"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// take saves one backup, and then deletes those that are no longer needed.
func (s *Scheduler) take(running context.Context) {
	ctx, cancel := context.WithTimeout(running, archive.MaxSaveTime)
	defer cancel()
	s.setTakingSince(s.deps.Monotonic())
	defer s.setTakingSince(time.Time{})

	saved, err := s.save(ctx)
	if err == nil {
		s.mu.Lock()
		note(&s.own, saved)
		s.listErr, s.failure = nil, failure{}
		s.mu.Unlock()
		s.dueSince = time.Time{}
		err = s.config.Archive.Prune(ctx, saved, s.config.Keep)
	}
	if err == nil || running.Err() != nil {
		return
	}
	s.deps.Logger.Error("scheduled backup failed", "destination", s.config.Archive.String(), "error", err)
	s.retryAt = s.deps.Monotonic().Add(min(s.config.Every, maxRetryPause))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failure = failure{err: err, at: s.deps.Now()}
	s.failures++
}

func (s *Scheduler) setTakingSince(at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.takingSince = at
}

func (s *Scheduler) save(ctx context.Context) (archive.Backup, error) {
	if err := s.config.Archive.MakeDirectory(); err != nil {
		return archive.Backup{}, err
	}
	began := s.deps.Monotonic()
	stream := archive.Pipe(ctx, func(ctx context.Context, to io.Writer) error {
		return s.deps.Backup(ctx, s.config.Request, func(chunk *carillonv1.BackupChunk) error {
			_, err := to.Write(chunk.Data)
			return err
		})
	})
	defer stream.Close()

	// The name of the file follows from the header.
	var start bytes.Buffer
	header, err := backup.ReadHeader(io.TeeReader(stream, &start))
	if err != nil {
		return archive.Backup{}, err
	}
	b := archive.Backup{
		ClusterID: header.ClusterId,
		Taken:     time.UnixMilli(header.TakenMs),
		Partial:   header.Partial != nil,
		Encrypted: len(s.config.Recipients) > 0,
	}
	b.Location, err = s.config.Archive.Save(ctx, b.Name(), archive.Content{
		From:       io.MultiReader(&start, stream),
		Verify:     verify,
		Recipients: s.config.Recipients,
	})
	if err != nil {
		return archive.Backup{}, fmt.Errorf("save to %s: %w", s.config.Archive, err)
	}
	log := s.deps.Logger.With("location", b.Location, "timers", header.Timers, "took", s.deps.Monotonic().Sub(began))
	if b.Partial {
		log.Warn("partial backup saved",
			"left_out_shards", header.Partial.LeftOut,
			"stale_settings", header.Partial.StaleSettings)
	} else {
		log.Info("backup saved")
	}
	return b, nil
}

func verify(content io.Reader) error {
	_, err := backup.Verify(content)
	return err
}
