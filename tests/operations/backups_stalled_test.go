//go:build slow

package operations_test

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/report"
)

// A fullTarget rejects new objects whose names contain part, until it is repaired.
type fullTarget struct {
	backup.Target
	part     string
	repaired atomic.Bool
}

func (f *fullTarget) Put(ctx context.Context, name string, data []byte) error {
	if strings.Contains(name, f.part) && !f.repaired.Load() {
		return errors.New("the quota is used up")
	}
	return f.Target.Put(ctx, name, data)
}

// A slowTarget takes a while to store each object whose name contains part.
type slowTarget struct {
	backup.Target
	part  string
	delay atomic.Int64 // a time.Duration
}

func (s *slowTarget) Put(ctx context.Context, name string, data []byte) error {
	if strings.Contains(name, s.part) {
		select {
		case <-time.After(time.Duration(s.delay.Load())):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return s.Target.Put(ctx, name, data)
}

// A backup that is far behind is not failing as long as it stores segments.
func TestBackupHealth_Slow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		target := &slowTarget{Target: backup.Dir(t.TempDir()), part: "/log/"}
		s := startWatched(t, filepath.Join(t.TempDir(), "games.db"), backup.Options{Target: target})
		time.Sleep(time.Minute)
		target.delay.Store(int64(160 * time.Second))
		for range 30 {
			s.move()
			time.Sleep(time.Minute)
			assert.NotEqual(t, report.Failing, s.Health().Status, s.Health().String())
		}
		target.delay.Store(0)
		time.Sleep(10 * time.Minute)
		assert.Equal(t, "good", s.verdict())
	})
}

func TestBackupHealth_Stalled(t *testing.T) {
	for name, c := range map[string]struct {
		part  string
		plays bool
	}{
		"everything": {"", true},
		"segments":   {"/log/", true},
		// The log is stored, but nothing can be restored without a full copy.
		"chunks":   {"chunks/", true},
		"manifest": {"/copies/", true},
		"idle":     {"", false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				target := &fullTarget{Target: backup.Dir(t.TempDir()), part: c.part}
				s := startWatched(t, filepath.Join(t.TempDir(), "games.db"), backup.Options{Target: target})
				if c.plays {
					s.move()
				}
				time.Sleep(4 * time.Minute)
				assert.Equal(t, report.Degraded, s.Health().Status)
				time.Sleep(4 * time.Minute)
				assert.Equal(t, "failing continuous_backup", s.verdict())
				assert.Contains(t, s.Health().String(), "the quota is used up")
				target.repaired.Store(true)
				time.Sleep(10 * time.Minute)
				assert.Equal(t, "good", s.verdict())
			})
		})
	}
}
