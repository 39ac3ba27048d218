package backups_test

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
