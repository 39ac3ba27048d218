package bolt

import (
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
)

// stalledSubscriber stands for a committing goroutine that loses the processor just before its
// change is received.
type stalledSubscriber struct {
	resume   chan struct{} // if not nil, Committed waits until it is closed
	received atomic.Uint64 // the number of the latest change
}

func (*stalledSubscriber) Opened(engine.Origin) {}

func (s *stalledSubscriber) Committed(c engine.Change) {
	if s.resume != nil {
		<-s.resume
	}
	s.received.Store(c.Number)
}

// TestBackup_AwaitsSubscriber checks that the subscriber has received every change in a backup by
// the time that Backup returns.
func TestBackup_AwaitsSubscriber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		s := &stalledSubscriber{}
		e := openAt(t, filepath.Join(dir, "game.db"), config{journalBytes: 64 << 10, subscriber: s})
		require.NotNil(t, e.journal)
		stalled := s.received.Load() + 1
		s.resume = make(chan struct{})
		committed, copied := make(chan error), make(chan error)
		go func() {
			committed <- e.Commit(t.Context(), []engine.Step{stepOf(writeOf("a", 0, 1))}, make([]engine.Result, 1))
		}()
		synctest.Wait()
		var report engine.BackupReport
		var received uint64
		go func() {
			var err error
			report, err = e.Backup(t.Context(), filepath.Join(dir, "copy.db"), engine.BackupOptions{})
			received = s.received.Load()
			copied <- err
		}()
		synctest.Wait()
		close(s.resume)
		assert.NoError(t, <-committed)
		require.NoError(t, <-copied)
		assert.EqualValues(t, 1, report.Pos)
		assert.Equal(t, stalled, report.Change)
		assert.Equal(t, stalled, received)
	})
}
