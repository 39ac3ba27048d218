//go:build slow

package operations_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// zeroPagesWith clears every page that holds a value of a type.
func zeroPagesWith(t *testing.T, path string, typ format.Type) {
	overwrite(t, path, func(b []byte) {
		size := os.Getpagesize()
		for i := 0; i+format.HeaderLen < len(b); i++ {
			if bytes.HasPrefix(b[i:], format.Magic()) && format.PeekHeader(b[i:]).Type == typ {
				clear(b[i/size*size:][:size])
			}
		}
	})
}

// TestSalvage_ClockBehind salvages a file that has lost its creation time, on a host whose clock
// shows an earlier one. The backups must still count as older than the salvage.
func TestSalvage_ClockBehind(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		runsBehind int // before the damage
		damage     func(*testing.T, string, format.Type)
	}{
		"page lost":      {0, zeroPagesWith},
		"one run behind": {1, destroy},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "page lost" || long.Race())
			dir, k := t.TempDir(), ledger.Kind(10)
			path, daily := filepath.Join(dir, "game.db"), filepath.Join(dir, "daily.db")
			o := &savepoint.Options{Backup: backup.Options{Target: backup.Dir(filepath.Join(dir, "backup"))}}
			synctest.Test(t, func(t *testing.T) { // The clock of each bubble starts at the same time.
				time.Sleep(time.Hour)
				db, s := ledger.Reopen(t, path, k, o)
				ledger.Write(t, s, "a", 1, 20)
				_, err := db.BackupFile(t.Context(), daily)
				require.NoError(t, err)
				require.NoError(t, db.Close())
			})
			synctest.Test(t, func(t *testing.T) {
				for i := range c.runsBehind {
					db, s := backedUp(t, path, k, o)
					ledger.Write(t, s, "b", i+1, i+1)
					require.NoError(t, db.Close())
				}
				c.damage(t, path, format.TypeFile)
				time.Sleep(time.Minute)
				salvageInPlace(t, path, nil)
			})
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(2 * time.Hour)
				o.Backup.Every = 10 * time.Millisecond
				db, s := backedUp(t, path, k, o)
				ledger.Write(t, s, "a", 21, 21)
				report, err := db.BackupFile(t.Context(), daily)
				require.NoError(t, err)
				assert.Equal(t, daily+".kept", report.Kept)
				require.Eventually(t, func() bool { return db.Stats().Continuous.Copies > 2 }, time.Minute, time.Millisecond)
				require.NoError(t, db.Close())

				_, err = backup.Prune(t.Context(), o.Backup.Target, 1, 0)
				require.NoError(t, err)
				restoresTo(t, o, backup.Moment{Pos: uint64(20 + c.runsBehind)}, 20)
			})
		})
	}
}

// TestSalvage_ClockWasAhead salvages a file that has once been opened with a clock that was a year
// ahead. A copy that lacks moves from after the salvage must still be refused.
func TestSalvage_ClockWasAhead(t *testing.T) {
	t.Parallel()
	for name, lost := range map[string]bool{"identity kept": false, "identity lost": true} {
		t.Run(name, func(t *testing.T) {
			dir, k := t.TempDir(), ledger.Kind(10)
			path := filepath.Join(dir, "game.db")
			for i, at := range []time.Duration{0, 365 * 24 * time.Hour} {
				synctest.Test(t, func(t *testing.T) {
					time.Sleep(at)
					db, s := ledger.Reopen(t, path, k, &savepoint.Options{})
					ledger.Write(t, s, "a", i+1, i+1)
					require.NoError(t, db.Close())
				})
			}
			if lost {
				destroy(t, path, format.TypeFile)
			}
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Hour)
				salvageInPlace(t, path, nil)
				stale, err := os.ReadFile(path)
				require.NoError(t, err)
				o := &savepoint.Options{Backup: backup.Options{URL: "file://" + t.TempDir()}}
				db, s := backedUp(t, path, k, o)
				ledger.Write(t, s, "a", 3, 20)
				require.NoError(t, db.Close())

				time.Sleep(time.Hour)
				require.NoError(t, os.WriteFile(path, stale, 0o600))
				db, err = savepoint.Open(path, o)
				if err == nil {
					require.NoError(t, db.Close())
				}
				assert.ErrorIs(t, err, backup.ErrStale)
			})
		})
	}
}

// TestSalvage_RestoredToBefore restores to the time before a salvage, which brings the earlier
// creation time back. Both histories must be kept, and must still expire.
func TestSalvage_RestoredToBefore(t *testing.T) {
	t.Parallel()
	for name, lost := range map[string][]format.Type{"eras": {format.TypeEra}, "identity": {format.TypeFile}} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "identity" || long.Race())
			synctest.Test(t, func(t *testing.T) {
				k, path := ledger.Kind(10), filepath.Join(t.TempDir(), "game.db")
				o := &savepoint.Options{Backup: backup.Options{Target: backup.Dir(t.TempDir())}}
				run := func(from, to int) time.Time {
					db, s := backedUp(t, path, k, o)
					ledger.Write(t, s, "a", from, to)
					time.Sleep(time.Minute)
					require.NoError(t, db.Close())
					return time.Now()
				}
				prune := func() []string {
					_, err := backup.Prune(t.Context(), o.Backup.Target, 1, time.Hour)
					require.NoError(t, err)
					all, err := backup.List(t.Context(), o.Backup.Target)
					require.NoError(t, err)
					var names []string
					for _, g := range all {
						names = append(names, g.Name)
					}
					return names
				}
				before := run(1, 10)
				for _, typ := range lost {
					destroy(t, path, typ)
				}
				salvageInPlace(t, path, nil)
				salvaged := run(11, 15)
				require.NoError(t, os.Remove(path))
				_, err := backup.Restore(t.Context(), o.Backup.Target, path, backup.Moment{Time: before})
				require.NoError(t, err)
				run(11, 20)
				early := prune()
				require.Len(t, early, 3)
				restoresTo(t, o, backup.Moment{Time: before}, 10)
				restoresTo(t, o, backup.Moment{Generation: early[1], Time: salvaged}, 15)

				o.Backup.Every = 20 * time.Second
				for n := 21; n <= 22; n++ {
					time.Sleep(40 * 24 * time.Hour) // An abandoned history stays for 30 days.
					run(n, n)
				}
				for _, name := range prune() {
					assert.NotContains(t, early, name)
				}
				restoresTo(t, o, backup.Moment{}, 22)
			})
		})
	}
}
