package offsite

import (
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/engine"
)

// A process that is frozen during a commit must not acknowledge it before it knows about its lease.
func TestCommitStrictly_FrozenDuringCommit(t *testing.T) {
	for _, outcome := range []error{nil, engine.ErrLost} {
		synctest.Test(t, func(t *testing.T) {
			o := backup.Options{URL: "file:///" + strings.TrimPrefix(filepath.ToSlash(t.TempDir()), "/"), Strict: true}
			s, err := New(filepath.Join(t.TempDir(), "games.db"), o, 0, slog.New(slog.DiscardHandler))
			require.NoError(t, err)
			s.joined = true
			s.lease.confirmAt(time.Now())
			began := time.Now()
			time.AfterFunc(time.Hour, func() {
				if outcome != nil {
					s.lose(outcome)
				}
				s.lease.confirmAt(time.Now())
			})
			err = s.CommitStrictly(t.Context(), func() error { time.Sleep(time.Minute); return nil })
			assert.Equal(t, outcome, err)
			assert.GreaterOrEqual(t, time.Since(began), time.Hour)
		})
	}
}
