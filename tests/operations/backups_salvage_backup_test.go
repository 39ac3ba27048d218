//go:build slow

package operations_test

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/storage/format"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/mirror"
	"github.com/liap-tui/savepoint/salvage"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// salvageInPlace replaces a file by its salvaged version.
func salvageInPlace(t *testing.T, path string, o *salvage.Options) *salvage.Report {
	t.Helper()
	damaged := filepath.Join(t.TempDir(), "damaged.db")
	require.NoError(t, os.Rename(path, damaged))
	rep, err := salvage.File(t.Context(), damaged, path, o)
	require.NoError(t, err)
	return rep
}

// overwrite changes the bytes of a file.
func overwrite(t *testing.T, path string, change func(b []byte)) {
	t.Helper()
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	change(b)
	require.NoError(t, os.WriteFile(path, b, 0o600))
}

// destroy corrupts every value of a type in a file, including the stale copies in free pages.
func destroy(t *testing.T, path string, typ format.Type) {
	t.Helper()
	overwrite(t, path, func(b []byte) {
		for i := bytes.Index(b, format.Magic()); i >= 0 && len(b)-i > format.HeaderLen; i = bytes.Index(b, format.Magic()) {
			if b = b[i:]; format.PeekHeader(b).Type == typ {
				b[format.HeaderLen] ^= 1
			}
			b = b[1:]
		}
	})
}

// backedUp opens a file and waits until its continuous backup can be restored.
func backedUp(t *testing.T, path string, k savepoint.Kind[ledger.State], o *savepoint.Options) (*savepoint.DB, *savepoint.Store[ledger.State]) {
	t.Helper()
	time.Sleep(time.Second) // On the fake clock, the previous run has ended at this very instant.
	db, s := ledger.Reopen(t, path, k, o)
	require.Eventually(t, func() bool {
		stats := db.Stats().Continuous
		return !stats.Incomplete || stats.Error != ""
	}, time.Minute, time.Millisecond)
	require.Empty(t, db.Stats().Continuous.Error)
	return db, s
}

// restoresTo checks that machine "a" has n events at a point in time of the continuous backup.
func restoresTo(t *testing.T, o *savepoint.Options, when backup.Moment, n int) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "restored.db")
	_, err := backup.Restore(t.Context(), o.Backup.Target, path, when, o.Encryption)
	require.NoError(t, err)
	holds(t, path, o, n)
}

// holds checks that machine "a" has n events in a file, none of them lost.
func holds(t *testing.T, path string, o *savepoint.Options, n int) {
	t.Helper()
	db, s := ledger.Reopen(t, path, ledger.Kind(10), &savepoint.Options{ReadOnly: true, Encryption: o.Encryption, HideIDs: o.HideIDs})
	ledger.AssertState(t, s, "a", n)
	for _, err := range s.Events(t.Context(), "a", savepoint.EventRange{}) {
		require.NoError(t, err)
	}
	require.NoError(t, db.Close())
}

// TestSalvage_BackupsContinue checks that both kinds of backup accept a salvaged file, and that the
// state from before the salvage stays in both, also past KeepFor.
func TestSalvage_BackupsContinue(t *testing.T) {
	t.Parallel()
	keys := encryption.File(dbtest.KeyFile(t, 1))
	for name, test := range map[string]struct {
		opt     savepoint.Options
		salvage salvage.Options
		damage  func(t *testing.T, path string)
	}{
		"intact":                  {},
		"encrypted":               {opt: savepoint.Options{Encryption: keys, HideIDs: true}, salvage: salvage.Options{Encryption: keys}},
		"encrypted, without keys": {opt: savepoint.Options{Encryption: keys}},
		"meta pages lost": {damage: func(t *testing.T, path string) {
			overwrite(t, path, func(b []byte) { clear(b[:2*os.Getpagesize()]) })
		}},
		"records lost":  {damage: func(t *testing.T, path string) { destroy(t, path, format.TypeBlock) }, opt: savepoint.Options{Journal: -1}},
		"identity lost": {damage: func(t *testing.T, path string) { destroy(t, path, format.TypeFile) }},
		"eras lost":     {damage: func(t *testing.T, path string) { destroy(t, path, format.TypeEra) }},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "records lost" || long.Race())
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				dir, k, o := t.TempDir(), ledger.Kind(10), &test.opt
				path, daily := filepath.Join(dir, "game.db"), filepath.Join(dir, "daily.db")
				o.Backup.Target = backup.Dir(filepath.Join(dir, "backup"))
				db, s := backedUp(t, path, k, o)
				ledger.Write(t, s, "a", 1, 20)
				before := time.Now()
				_, err := db.BackupFile(t.Context(), daily)
				require.NoError(t, err)
				require.NoError(t, db.Close())
				if test.damage != nil {
					test.damage(t, path)
				}
				time.Sleep(time.Second) // The fake clock may not have moved since the file was created.
				rep := salvageInPlace(t, path, &test.salvage)
				assert.Equal(t, name == "records lost", rep.Lost > 0)

				o.Backup.Every = 10 * time.Millisecond
				db, s = backedUp(t, path, k, o)
				ledger.Write(t, s, "b", 1, 1)
				for _, kept := range []string{daily + ".kept", ""} {
					report, err := db.BackupFile(t.Context(), daily)
					require.NoError(t, err)
					assert.Equal(t, kept, report.Kept)
				}
				require.Eventually(t, func() bool { return db.Stats().Continuous.Copies > 2 }, time.Minute, time.Millisecond)
				require.NoError(t, db.Close())
				holds(t, daily+".kept", o, 20)

				_, err = backup.Prune(t.Context(), o.Backup.Target, 1, 0)
				require.NoError(t, err)
				restoresTo(t, o, backup.Moment{Time: before}, 20)
				restoresTo(t, o, backup.Moment{Pos: 20}, 20)
				latest, err := backup.Restore(t.Context(), o.Backup.Target, filepath.Join(dir, "latest.db"), backup.Moment{}, o.Encryption)
				require.NoError(t, err)
				assert.EqualValues(t, 2, latest.Machines)
			})
		})
	}
}

// TestSalvage_Twice checks that the backup kept at the first salvage neither blocks nor is replaced
// by the one kept at the second.
func TestSalvage_Twice(t *testing.T) {
	t.Parallel()
	path, daily, o := filepath.Join(t.TempDir(), "game.db"), filepath.Join(t.TempDir(), "daily.db"), &savepoint.Options{}
	for n := 1; n <= 3; n++ {
		db, s := ledger.Reopen(t, path, ledger.Kind(10), o)
		ledger.Write(t, s, "a", n, n)
		_, err := db.BackupFile(t.Context(), daily)
		require.NoError(t, err)
		require.NoError(t, db.Close())
		salvageInPlace(t, path, nil)
	}
	holds(t, daily+".kept", o, 1)
	holds(t, daily+".kept.2", o, 2)
	holds(t, daily, o, 3)
}

// TestSalvage_LatestRecordsLost salvages a file that lacks the backup's latest records and reuses
// their positions. The backup then has two histories, and a feed reader is told where they diverge.
func TestSalvage_LatestRecordsLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		k, path := ledger.Kind(10), filepath.Join(t.TempDir(), "game.db")
		o := &savepoint.Options{Backup: backup.Options{Target: backup.Dir(t.TempDir())}}
		db, s := backedUp(t, path, k, o)
		ledger.Write(t, s, "a", 1, 5)
		torn := dbfile.Copied(t, path)
		ledger.Write(t, s, "a", 6, 9)
		reader := db.PositionText(9)
		require.NoError(t, db.Close())
		require.NoError(t, os.Rename(torn, path))
		salvageInPlace(t, path, nil)

		db, s = backedUp(t, path, k, o)
		ledger.Write(t, s, "b", 1, 6)
		_, err := db.ParsePosition(t.Context(), reader)
		var parted *savepoint.HistoryError
		require.ErrorAs(t, err, &parted)
		assert.EqualValues(t, 5, parted.Common)
		require.NoError(t, db.Close())

		_, err = backup.Prune(t.Context(), o.Backup.Target, 1, 0)
		require.NoError(t, err)
		_, err = backup.Restore(t.Context(), o.Backup.Target, filepath.Join(t.TempDir(), "restored.db"), backup.Moment{})
		var several *backup.HistoriesError
		require.ErrorAs(t, err, &several)
		require.Len(t, several.Histories, 2)
		restoresTo(t, o, several.Histories[0].Newest, 5)
		restoresTo(t, o, several.Histories[1].Newest, 9)
	})
}

// TestSalvage_ErasLost checks that a salvaged file without eras is not taken for the continuation
// of a history that was abandoned before.
func TestSalvage_ErasLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		k, path := ledger.Kind(10), filepath.Join(t.TempDir(), "game.db")
		o := &savepoint.Options{Backup: backup.Options{Target: backup.Dir(t.TempDir())}}
		db, s := backedUp(t, path, k, o)
		ledger.Write(t, s, "a", 1, 2)
		ledger.Write(t, s, "abandoned", 1, 5)
		require.NoError(t, db.Close())
		require.NoError(t, os.Remove(path))
		_, err := backup.Restore(t.Context(), o.Backup.Target, path, backup.Moment{Pos: 2})
		require.NoError(t, err)
		db, s = backedUp(t, path, k, o)
		ledger.Write(t, s, "a", 3, 4)
		early := time.Now()
		time.Sleep(time.Second)
		ledger.Write(t, s, "a", 5, 10)
		require.NoError(t, db.Close())
		destroy(t, path, format.TypeEra)
		salvageInPlace(t, path, nil)
		db, _ = backedUp(t, path, k, o)
		require.NoError(t, db.Close())

		all, err := backup.List(t.Context(), o.Backup.Target)
		require.NoError(t, err)
		restoresTo(t, o, backup.Moment{Generation: all[len(all)-1].Name, Time: early}, 4)
	})
}

// TestSalvage_RecoverFromBackup recovers a machine whose records only the backup from before the
// salvage contains.
func TestSalvage_RecoverFromBackup(t *testing.T) {
	t.Parallel()
	for name, lost := range map[string][]format.Type{"records": {format.TypeBlock}, "records and snapshots": {format.TypeBlock, format.TypeSnapshot}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k, path := ledger.Kind(10), filepath.Join(t.TempDir(), "game.db")
				o := &savepoint.Options{Journal: -1, Backup: backup.Options{Target: backup.Dir(t.TempDir())}}
				db, s := backedUp(t, path, k, o)
				ledger.Write(t, s, "a", 1, 25)
				require.NoError(t, db.Close())
				for _, typ := range lost {
					destroy(t, path, typ)
				}
				salvageInPlace(t, path, nil)

				_, s = backedUp(t, path, k, o)
				rep, err := s.Recover(t.Context(), "a", savepoint.RecoverOptions{})
				require.NoError(t, err, "%+v", rep)
				assert.Equal(t, "backup", rep.Source)
				st, err := s.Load(t.Context(), "a")
				require.NoError(t, err)
				assert.Equal(t, ledger.After(25), st.Value)
			})
		})
	}
}

// TestSalvage_KeepsWhatIsOutside checks that a salvaged file still owns its archive, mirror and key
// store, and that the positions of feed readers stay valid.
func TestSalvage_KeepsWhatIsOutside(t *testing.T) {
	t.Parallel()
	k, path, outside := ledger.Kind(10), filepath.Join(t.TempDir(), "game.db"), t.TempDir()
	k.Erasable = true
	dir := func(name string) string {
		require.NoError(t, os.Mkdir(filepath.Join(outside, name), 0o700))
		return filepath.Join(outside, name)
	}
	o := &savepoint.Options{Encryption: encryption.File(dbtest.KeyFile(t, 1)), KeyStore: keystore.Dir(dir("keys")),
		Archive: archive.Dir(dir("archive")), Mirrors: []mirror.Mirror{mirror.Dir(dir("mirror"))}}
	files := func() (n int) {
		require.NoError(t, filepath.WalkDir(outside, func(_ string, e os.DirEntry, err error) error {
			if err == nil && !e.IsDir() {
				n++
			}
			return err
		}))
		return n
	}
	db, s := ledger.Reopen(t, path, k, o)
	ledger.Write(t, s, "a", 1, 20)
	_, err := s.Compact(t.Context(), "a", savepoint.AtSeq(10))
	require.NoError(t, err)
	require.NoError(t, db.SaveFeedPos(t.Context(), "scores", 15))
	reader := db.PositionText(20)
	require.NoError(t, db.Close())
	require.GreaterOrEqual(t, files(), 3)
	overwrite(t, path, func(b []byte) { clear(b[:2*os.Getpagesize()]) })
	salvageInPlace(t, path, &salvage.Options{Encryption: o.Encryption, KeyStore: o.KeyStore})

	db, s = ledger.Reopen(t, path, k, o)
	pos, err := db.FeedPos(t.Context(), "scores")
	require.NoError(t, err)
	assert.EqualValues(t, 15, pos)
	_, err = db.ParsePosition(t.Context(), reader)
	require.NoError(t, err)
	_, err = s.Unarchive(t.Context(), "a")
	require.NoError(t, err)
	require.NoError(t, s.Purge(t.Context(), "a"))
	require.NoError(t, db.Close())
	assert.Zero(t, files())
}

// TestSalvage_OtherDatabase checks that backups reject a file salvaged from a different database,
// and one whose ID is lost.
func TestSalvage_OtherDatabase(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		k, dir := ledger.Kind(10), t.TempDir()
		path, daily := filepath.Join(dir, "game.db"), filepath.Join(dir, "daily.db")
		o := &savepoint.Options{Journal: -1, Backup: backup.Options{Target: backup.Dir(t.TempDir())}, Logger: slog.New(slog.DiscardHandler)}
		db, s := backedUp(t, path, k, o)
		ledger.Write(t, s, "a", 1, 3)
		_, err := db.BackupFile(t.Context(), daily)
		require.NoError(t, err)
		require.NoError(t, db.Close())
		destroy(t, path, format.TypeFile)
		var log bytes.Buffer
		salvageInPlace(t, path, &salvage.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		assert.Contains(t, log.String(), "backups will not accept the salvaged file")
		other := ledger.File(t, k, nil, 3, "a")
		salvageInPlace(t, other, nil)

		for _, path := range []string{path, other} {
			db, err := savepoint.Open(path, o)
			require.NoError(t, err)
			_, err = db.BackupFile(t.Context(), daily)
			assert.ErrorContains(t, err, "not a backup of this database")
			assert.ErrorIs(t, db.Close(), backup.ErrOther)
		}
		holds(t, daily, o, 3)
		restoresTo(t, o, backup.Moment{}, 3)
	})
}

// TestSalvage_SmallFile salvages an intact file whose buckets all fit into the root page.
func TestSalvage_SmallFile(t *testing.T) {
	t.Parallel()
	k, path, o := ledger.Kind(10), filepath.Join(t.TempDir(), "game.db"), &savepoint.Options{Journal: -1}
	db, s := ledger.Reopen(t, path, k, o)
	ledger.Write(t, s, "a", 1, 1)
	ledger.Write(t, s, "purged", 1, 1)
	require.NoError(t, s.Purge(t.Context(), "purged"))
	require.NoError(t, db.Close())
	rep := salvageInPlace(t, path, nil)
	assert.True(t, rep.Tree)
	assert.EqualValues(t, 1, rep.Machines)
	_, s = ledger.Reopen(t, path, k, o)
	head, err := s.Append(t.Context(), "a", ledger.Entry(2))
	require.NoError(t, err)
	assert.EqualValues(t, 3, head.Pos)
}
