package fardisk

import (
	"context"
	"fmt"
	"time"
)

// damageCheckEvery is how often Compact looks for damage, after which no compaction runs and it would wait for ever.
const damageCheckEvery = time.Second

// Compact implements farstore.Store. It has the reclaimer push all tables down to the last level, where each key has one
// version. Tables with nothing above them are left alone, so a store without writes since the last call costs nothing.
func (s *store) Compact(ctx context.Context) error {
	damageCheck := time.NewTicker(damageCheckEvery)
	defer damageCheck.Stop()
	requests, answer := s.reclaimer.requests, make(chan error, 1)
	for {
		select {
		case requests <- answer:
			requests = nil
		case err := <-answer:
			if err != nil && s.checkOpen() == nil {
				return fmt.Errorf("compact far-timer store: %w", s.health.classify(err))
			}
			return nil
		case <-damageCheck.C:
			if s.checkOpen() != nil {
				return nil // all its files go
			}
			if err := s.health.damage(); err != nil {
				return fmt.Errorf("compact far-timer store: %w", err)
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
