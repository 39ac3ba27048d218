//go:build slow

package continuous_test

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// salvageWithJump destroys the meta pages of the stopped server's file and salvages it.
func (s *server) salvageWithJump() {
	b, err := os.ReadFile(s.path)
	require.NoError(s.t, err)
	clear(b[:2*os.Getpagesize()])
	require.NoError(s.t, os.WriteFile(s.path, b, 0o600))
	s.salvage()
}

// TestRestore_BeforeJump asks for a time between a Close and a salvage that skipped positions. That
// works unless the file also received records that were not backed up.
func TestRestore_BeforeJump(t *testing.T) {
	t.Parallel()
	for _, unsaved := range []string{"none", "before the salvage", "after the salvage"} {
		t.Run(unsaved, func(t *testing.T) {
			long.Sample(t, unsaved == "before the salvage" || long.Race())
			synctest.Test(t, func(t *testing.T) {
				s := newServer(t, 0)
				s.start()
				last := s.say("a", 3)
				s.stop()
				if unsaved == "before the salvage" {
					s.withoutBackup("a")
				}
				s.salvageWithJump()
				if unsaved == "after the salvage" {
					s.withoutBackup("a")
				}
				when := backup.Moment{Time: time.Now()}
				s.start()
				require.Greater(t, s.say("a", 1).pos, uint64(1<<40))
				s.stop()
				if unsaved == "none" {
					s.requireRestores(when, last)
				} else {
					assert.Equal(t, last.pos, s.requireFails(when).Nearest.Pos)
				}
			})
		})
	}
}

// TestRestore_HistoriesWithJump checks the description of a history that skipped positions.
func TestRestore_HistoriesWithJump(t *testing.T) {
	if !long.Race() {
		long.Sweep(t)
	}
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, 0)
		s.start()
		common := s.say("a", 2)
		s.say("a", 3)
		s.stop()
		s.salvageWithJump()
		s.start()
		s.say("a", 4)
		s.stop()
		s.rollBack(backup.Moment{Pos: common.pos})
		s.start()
		s.say("a", 1)
		s.stop()

		var several *backup.HistoriesError
		require.ErrorAs(t, s.requireFails(backup.Moment{}), &several)
		require.Len(t, several.Histories, 2)
		assert.EqualValues(t, 1, several.Histories[0].Records)
		assert.EqualValues(t, 7, several.Histories[1].Records)
		assert.Contains(t, several.Error(), "7, since position 2, stored after ")
	})
}

// TestRestore_HistoriesCommonTime checks that Common.Time precedes a history's own records even if
// an older copy was opened after them.
func TestRestore_HistoriesCommonTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newServer(t, 0)
		s.start()
		s.say("a", 2)
		s.stop()
		b, err := os.ReadFile(s.path)
		require.NoError(t, err)
		other := newServer(t, 0)
		other.opt.Backup = s.opt.Backup
		require.NoError(t, os.WriteFile(other.path, b, 0o600))
		s.start()
		own := s.say("a", 3)
		s.stop()
		other.start()
		other.stop()
		s.start()
		s.say("a", 1)
		s.stop()
		other.start()
		other.say("b", 1)
		other.stop()

		var several *backup.HistoriesError
		require.ErrorAs(t, s.requireFails(backup.Moment{}), &several)
		require.Len(t, several.Histories, 2)
		h := several.Histories[1]
		assert.EqualValues(t, 4, h.Records)
		assert.False(t, h.Common.Time.IsZero())
		assert.True(t, h.Common.Time.Before(own.time))
	})
}
