package offsite

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/report"
)

// AwaitFirstCopy waits until the backup has a full copy of the file. Without that copy, later
// changes cannot be restored, so no write should be acknowledged before it exists. Call
// AwaitFirstCopy once the continuous backup of a new or restored file is running. If the object
// store fails during the wait, AwaitFirstCopy returns an error for a new file, but nil for a
// restored one.
func (s *Site) AwaitFirstCopy(ctx context.Context, stats func() report.ContinuousStats) error {
	if s.created {
		s.log.Warn("found neither a database file nor a backup: creating a new database", "file", s.path, "backup", s.Location())
	}
	stopLogging := s.logEvery(func() {
		s.log.Warn("startup is waiting for the first full copy of the database file to be stored in the backup", "backup", s.Location())
	})
	defer stopLogging()
	for now := stats(); now.Incomplete; now = stats() {
		err := s.Held()
		if err == nil && now.CopyError != "" {
			err = errors.New(now.CopyError)
		}
		if err != nil && s.created {
			return fmt.Errorf("the new database has no backup, because the first full copy cannot be stored: %w", err)
		}
		if err != nil {
			return nil // The log and Health report it.
		}
		if err := pace.Rest(ctx, pollEvery); err != nil {
			return err
		}
	}
	return nil
}

// AwaitChanges waits until everything that has been committed so far can be restored from the
// backup.
func (s *Site) AwaitChanges(ctx context.Context, stats func() report.ContinuousStats) error {
	began := time.Now()
	for {
		waited := time.Since(began)
		now := stats()
		caughtUp := now.Waiting == 0 || now.Behind < waited // Whatever waits was committed after the call.
		if caughtUp && !now.Incomplete {
			return nil
		}
		if err := s.awaitHeld(ctx); err != nil {
			return err
		}
		if now.Error != "" {
			return errors.New(now.Error)
		}
		if err := pace.Rest(ctx, pollEvery); err != nil {
			return err
		}
	}
}
