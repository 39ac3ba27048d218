package operations_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
	"github.com/liap-tui/savepoint/tests/internal/table"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// TestBackup_OneMoment checks that a backup is consistent. It transfers points between machines
// while backups run. Each backup must open and contain every write acknowledged before it began,
// and no points may be lost or duplicated.
func TestBackup_OneMoment(t *testing.T) {
	t.Parallel()
	db := dbtest.Open(t, dbtest.Engines["file"](t), nil)
	s, err := savepoint.Register(db, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
	require.NoError(t, err)
	const machines, points = 8, 1000
	ctx, stop := context.WithCancel(t.Context())
	for m := range machines {
		_, err := s.Append(ctx, fmt.Sprint(m), tally.Added{N: points})
		require.NoError(t, err)
	}
	var all sync.WaitGroup
	for w := range 4 {
		all.Go(func() {
			for n := w; ctx.Err() == nil; n++ {
				err := db.Update(context.Background(), func(tx *savepoint.Tx) error {
					from, err1 := s.In(tx, fmt.Sprint(n%machines))
					to, err2 := s.In(tx, fmt.Sprint((n+1+w)%machines))
					if err := errors.Join(err1, err2); err != nil || n%machines == (n+1+w)%machines {
						return err
					}
					return errors.Join(from.Append(tally.Added{N: -1}), to.Append(tally.Added{N: 1}))
				})
				if !assert.NoError(t, err) {
					return
				}
			}
		})
	}
	path := filepath.Join(t.TempDir(), "backup.db")
	for range 5 {
		before, err := s.Append(t.Context(), "marks", tally.Added{N: 1})
		require.NoError(t, err)
		report, err := db.BackupFile(t.Context(), path)
		require.NoError(t, err)
		assert.GreaterOrEqual(t, report.Pos, before.Pos)
		assert.WithinDuration(t, report.Time, db.Stats().Backup, time.Millisecond)

		backup, err := savepoint.Open(path, &savepoint.Options{ReadOnly: true})
		require.NoError(t, err)
		b, err := savepoint.Register(backup, tally.Kind("tally", savepoint.Hybrid, tally.NoPolicy))
		require.NoError(t, err)
		sum := int64(0)
		for m := range machines {
			st, err := b.Load(t.Context(), fmt.Sprint(m))
			require.NoError(t, err)
			sum += st.Value.Sum
		}
		assert.EqualValues(t, machines*points, sum)
		st, err := b.Load(t.Context(), "marks")
		require.NoError(t, err)
		assert.Equal(t, before.Seq, st.Seq)
		require.NoError(t, backup.Close())
	}
	stop()
	all.Wait()
}

// TestBackup_Writer checks that a backup written to an io.Writer is a valid database file. A
// failing writer, a canceled context and an in-memory database cause errors, and no temporary files
// are left next to the database.
func TestBackup_Writer(t *testing.T) {
	path := dbtest.Engines["file"](t)
	db := dbtest.Open(t, path, nil)
	s := table.Register(t, db)
	table.Begin(t, s, "g", 3)
	left, other := filepath.Join(filepath.Dir(path), ".savepoint-backup-123"), filepath.Join(filepath.Dir(path), ".savepoint-backup-456")
	for _, dir := range []string{left, other} {
		require.NoError(t, os.Mkdir(dir, 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, "backup.db"), nil, 0o600))
	}
	require.NoError(t, os.Chtimes(left, time.Time{}, time.Now().Add(-25*time.Hour)))
	var b bytes.Buffer
	report, err := db.Backup(t.Context(), &b)
	assert.NoDirExists(t, left, "a crash has left it")
	assert.DirExists(t, other, "it may be another Backup's, of a release that did not lock it")
	require.NoError(t, os.RemoveAll(other))
	require.NoError(t, err)
	assert.EqualValues(t, b.Len(), report.Bytes)
	restored := filepath.Join(t.TempDir(), "restored.db")
	require.NoError(t, os.WriteFile(restored, b.Bytes(), 0o600))
	r := table.Register(t, dbtest.Open(t, restored, nil))
	assert.Equal(t, dbtest.Load(t, s, "g").Value, dbtest.Load(t, r, "g").Value)

	text := db.PositionText(dbtest.Load(t, s, "g").Pos)
	table.Begin(t, r, "other", 3) // the restored file diverges from the original
	table.Begin(t, s, "h", 3)
	_, err = r.DB().ParsePosition(t.Context(), db.PositionText(db.Stats().Positions))
	var history *savepoint.HistoryError
	require.ErrorAs(t, err, &history)
	_, err = r.DB().ParsePosition(t.Context(), text)
	require.NoError(t, err)

	_, err = db.Backup(t.Context(), failingWriter{})
	dbtest.AssertError(t, err, faulty.ErrDisk, "savepoint: ")
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = db.BackupFile(ended, restored+"2")
	require.ErrorIs(t, err, context.Canceled)
	_, err = db.BackupFile(t.Context(), "")
	dbtest.AssertError(t, err, nil, "name a file")
	_, err = db.BackupFile(t.Context(), restored)
	dbtest.AssertError(t, err, savepoint.ErrLocked, restored)
	entries, err := os.ReadDir(filepath.Dir(path))
	require.NoError(t, err)
	assert.Len(t, entries, 1)
	_, err = dbtest.Open(t, savepoint.Memory, nil).BackupFile(t.Context(), restored+"3")
	dbtest.AssertError(t, err, savepoint.ErrUnsupported, "not in a file")
}

type failingWriter struct{}

func (failingWriter) Write([]byte) (int, error) { return 0, faulty.ErrDisk }

// TestBackup_Rate checks that a slow backup blocks neither writes nor Close, which cancels it.
func TestBackup_Rate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := dbtest.Open(t, dbtest.Engines["file"](t), &savepoint.Options{BackupRate: 1})
		s := table.Register(t, db)
		table.Begin(t, s, "g", 3)
		done := make(chan error, 1)
		go func() {
			_, err := db.BackupFile(context.Background(), filepath.Join(t.TempDir(), "backup.db"))
			done <- err
		}()
		synctest.Wait()
		table.Begin(t, s, "h", 3)
		require.Empty(t, done, "the backup is still running")
		require.NoError(t, db.Close())
		require.ErrorIs(t, <-done, savepoint.ErrClosed)
	})
}

// TestBackup_MendsMachine corrupts all snapshots of a machine and one of its events. The continuous
// backup has intact copies, but only an explicit recovery reads it.
func TestBackup_MendsMachine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		k := ledger.Kind(10)
		path := ledger.File(t, k, nil, 25, "a", "b")
		o := &savepoint.Options{Backup: backup.Options{Target: backup.Dir(filepath.Join(t.TempDir(), "backup"))}}
		playBackedUp(t, path, o.Backup.Target, 1, 0, nil)
		dbfile.CorruptValues(t, path, "events", "a", 5)
		dbfile.CorruptValues(t, path, "snapshots", "a", 10, 20)

		var log bytes.Buffer
		o.Logger = slog.New(slog.NewTextHandler(&log, nil))
		db, s := ledger.Reopen(t, path, k, o)
		_, err := s.Load(t.Context(), "a")
		require.ErrorIs(t, err, savepoint.ErrQuarantined)
		rep, err := s.Recover(t.Context(), "a", savepoint.RecoverOptions{})
		require.NotNil(t, rep, "%v", err)
		require.NoError(t, err, "tried: %+v", rep.Tried)
		assert.EqualValues(t, 26, rep.Restored)
		assert.Equal(t, "backup", rep.Source)
		st, err := s.Load(t.Context(), "a")
		require.NoError(t, err)
		assert.Equal(t, ledger.After(25), st.Value)
		require.NoError(t, db.Close())
		assert.Regexp(t, "rebuilt from a copy.* copy=backup", log.String())
		assert.NotContains(t, log.String(), "mirror")
		entries, err := os.ReadDir(filepath.Dir(path))
		require.NoError(t, err)
		assert.Len(t, entries, 1, "the restored file is gone")
	})
}

// partTarget is a target that does not store objects whose names contain text.
type partTarget struct {
	backup.Target
	text    string
	refused atomic.Bool
	held    sync.RWMutex // Put blocks while this is locked
}

func (r *partTarget) Put(ctx context.Context, name string, data []byte) error {
	r.held.RLock()
	defer r.held.RUnlock()
	if strings.Contains(name, r.text) {
		r.refused.Store(true)
		return fs.ErrPermission
	}
	return r.Target.Put(ctx, name, data)
}

// playBackedUp opens the file at path with continuous backup, and appends events to machine "a"
// after the first full copy, so that they are only in the backup's log.
func playBackedUp(t *testing.T, path string, target backup.Target, from, to int, event func(int) ledger.Booked) {
	t.Helper()
	db, s := ledger.Reopen(t, path, ledger.Kind(10), &savepoint.Options{Backup: backup.Options{Target: target}})
	for db.Stats().Continuous.Incomplete {
		time.Sleep(time.Millisecond)
	}
	for i := from; i <= to; i++ {
		_, err := s.Append(t.Context(), "a", event(i))
		require.NoError(t, err)
	}
	require.NoError(t, db.Close())
	time.Sleep(time.Second) // On the fake clock, the next run would begin at the same instant.
}

// TestBackup_MendsAtEachStage checks that a recovery finds the records of its own history in the
// backup. That must hold however little the current run has uploaded, whether or not it continues
// the backup's log, and even if the backup also contains the history of a copy.
func TestBackup_MendsAtEachStage(t *testing.T) {
	t.Parallel()
	stages := map[string]string{"nothing": "generations/", "start": "/log/", "log": "/copies/", "all": "none", "no write": "none"}
	for stage, refused := range stages {
		for _, before := range []string{"gap", "continued", "gap and copy", "continued and copy"} {
			t.Run(stage+", "+before, func(t *testing.T) {
				long.Sample(t, before == "gap and copy" || (before == "continued" && stage == "start"))
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					k := ledger.Kind(10)
					path, target := ledger.File(t, k, nil, 5, "a", "b"), backup.Dir(filepath.Join(t.TempDir(), "backup"))
					playBackedUp(t, path, target, 6, 12, ledger.Entry)
					other := dbfile.Copied(t, path)
					playBackedUp(t, path, target, 13, 25, ledger.Entry)
					if strings.Contains(before, "copy") {
						playBackedUp(t, other, target, 13, 35, func(i int) ledger.Booked { return ledger.Entry(100 + i) })
					}
					dbfile.CorruptValues(t, path, "events", "a", 15) // this is an external write, so the next Open does not continue the log
					dbfile.CorruptValues(t, path, "snapshots", "a", 10, 20)
					if strings.Contains(before, "continued") {
						playBackedUp(t, path, target, 1, 0, nil) // its full copy contains the corruption
					}

					slow := &partTarget{Target: target, text: refused}
					slow.held.Lock() // so that the write is in the first upload instead of the one after a pause
					db, s := ledger.Reopen(t, path, k, &savepoint.Options{Backup: backup.Options{Target: slow}})
					defer db.Close() // it returns ErrBehind
					if stage != "no write" {
						_, err := s.Append(t.Context(), "b", ledger.Entry(6))
						assert.NoError(t, err)
					}
					slow.held.Unlock()
					for !slow.refused.Load() && (db.Stats().Continuous.Incomplete || db.Stats().Continuous.Waiting > 0) {
						time.Sleep(time.Millisecond)
					}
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
}
