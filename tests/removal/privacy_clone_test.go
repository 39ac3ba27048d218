//go:build slow

package removal_test

import (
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

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/internal/remote/ownership"
	storednotes "github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/mirror"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// A volume holds a database file. Its key store, archive, mirror and backup are elsewhere.
type volume struct {
	t       *testing.T
	path    string
	outside string
	kind    savepoint.Kind[ledger.State]
	opt     savepoint.Options
}

// newVolume returns a closed database whose machine "a" has archived records and a mirrored
// snapshot.
func newVolume(t *testing.T, erasable, leased bool) *volume {
	v := &volume{t: t, path: dbtest.NewPath(t), outside: t.TempDir(), kind: ledger.Erasable()}
	v.kind.Erasable, v.opt = erasable, *dbtest.OutsideIn(v.outside)
	if leased {
		v.opt.Backup.URL = "file:///" + strings.TrimPrefix(filepath.ToSlash(v.backupDir()), "/")
		require.NoError(t, os.Mkdir(v.backupDir(), 0o700))
	}
	v.use(func(s *savepoint.Store[ledger.State]) {
		ledger.Write(t, s, "a", 1, 12)
		_, err := s.Compact(t.Context(), "a", savepoint.AtSeq(6))
		require.NoError(t, err)
	})
	if ownership.PlaceOf(v.path).Born == 0 {
		t.Skip("files have no time of birth here")
	}
	require.NotEmpty(t, v.stored("archive"))
	require.NotEmpty(t, v.stored("mirror"))
	require.Equal(t, erasable, len(v.stored("keys")) > 0)
	return v
}

func (v *volume) backupDir() string { return filepath.Join(v.outside, "backup") }

// use opens the database, calls fn and closes the database. It returns the log.
func (v *volume) use(fn func(s *savepoint.Store[ledger.State])) string {
	var log cloneLog
	o := v.opt
	o.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	db, s := ledger.Reopen(v.t, v.path, v.kind, &o)
	fn(s)
	require.NoError(v.t, db.Close())
	return log.text.String()
}

type cloneLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *cloneLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// purge opens the database and purges machine "a".
func (v *volume) purge() (log string, err error) {
	log = v.use(func(s *savepoint.Store[ledger.State]) { err = s.Purge(v.t.Context(), "a") })
	return log, err
}

// stored returns the files in the named directories outside the volume.
func (v *volume) stored(dirs ...string) (files []string) {
	for _, dir := range dirs {
		err := filepath.WalkDir(filepath.Join(v.outside, dir), func(path string, e fs.DirEntry, err error) error {
			if err == nil && !e.IsDir() {
				files = append(files, path)
			}
			return err
		})
		if !os.IsNotExist(err) {
			require.NoError(v.t, err)
		}
	}
	return files
}

func (v *volume) shared() []string { return v.stored("keys", "archive", "mirror") }

// leaveHost rewrites the file's claim to what the file would hold if a host named "production" had
// last opened it: that host's name, the recorded path, and the identity that the file has now.
func (v *volume) leaveHost() {
	e, err := bolt.Open(v.path, nil)
	require.NoError(v.t, err)
	s := storednotes.Store{Engine: e}
	var o ownership.Owner
	require.NoError(v.t, o.Load(v.t.Context(), s, ownership.Opening{ReadOnly: true}))
	o.Place.Host = "production"
	require.NoError(v.t, o.Succeed(v.t.Context(), s, &o, v.path))
	require.NoError(v.t, e.Close())
}

// remount moves the volume to another path.
func (v *volume) remount() {
	dir := filepath.Join(v.t.TempDir(), "mount")
	require.NoError(v.t, os.Rename(filepath.Dir(v.path), dir))
	v.path = filepath.Join(dir, filepath.Base(v.path))
}

// move moves the volume to another path on another host.
func (v *volume) move() {
	v.remount()
	v.leaveHost()
}

const copyWarning = "this file counts as a copy"

// TestClone_LeavesTheOriginalsData purges a machine in a clone on another host, at another path.
func TestClone_LeavesTheOriginalsData(t *testing.T) {
	for _, erasable := range []bool{true, false} {
		original := newVolume(t, erasable, false)
		shared := original.shared()
		clone := *original
		clone.path = dbfile.Copied(t, original.path)
		clone.leaveHost()
		for range 2 { // It is still a copy at the next Open.
			log, err := clone.purge()
			assert.ErrorContains(t, err, "this database is a copy")
			assert.Subset(t, original.shared(), shared)
			assert.Equal(t, 1, strings.Count(log, copyWarning))
			assert.Contains(t, log, "game.db on production")
			assert.Contains(t, log, "OUTSIDE_ONLY_USER=true")
		}
		log := original.use(func(s *savepoint.Store[ledger.State]) {
			_, err := s.Unarchive(t.Context(), "a")
			require.NoError(t, err)
			ledger.AssertState(t, s, "a", 12)
		})
		assert.NotContains(t, log, copyWarning)
	}
}

// TestClone_ReadOnlyIsSilent checks that an Open that cannot purge does not warn.
func TestClone_ReadOnlyIsSilent(t *testing.T) {
	v := newVolume(t, true, false)
	v.move()
	nothing := func(*savepoint.Store[ledger.State]) {}
	assert.Contains(t, v.use(nothing), copyWarning)
	v.opt.ReadOnly = true
	assert.NotContains(t, v.use(nothing), copyWarning)
}

// TestMovedDisk_StaysTheOriginal covers the moves after which a file owns its data immediately.
func TestMovedDisk_StaysTheOriginal(t *testing.T) {
	for name, test := range map[string]struct {
		leased bool
		move   func(*volume)
	}{
		"the same path on another host":         {false, (*volume).leaveHost},
		"another path on the same host":         {false, (*volume).remount},
		"another path and host, with the lease": {true, (*volume).move},
	} {
		t.Run(name, func(t *testing.T) {
			v := newVolume(t, true, test.leased)
			test.move(v)
			log, err := v.purge()
			assert.NoError(t, err)
			assert.Empty(t, v.shared())
			assert.NotContains(t, log, copyWarning)
		})
	}
}

// TestMovedDisk_RegainsOwnership purges on a disk that counts as a copy, and repeats the purge when
// it owns its data again.
func TestMovedDisk_RegainsOwnership(t *testing.T) {
	for name, test := range map[string]struct{ erasable, leased bool }{
		"OnlyUser":            {false, false},
		"OnlyUser, erasable":  {true, false},
		"the lease":           {false, true},
		"the lease, erasable": {true, true},
	} {
		t.Run(name, func(t *testing.T) {
			v := newVolume(t, test.erasable, test.leased)
			shared, url := v.shared(), v.opt.Backup.URL
			v.move()
			require.NoError(t, os.RemoveAll(v.path+".lease")) // With it, Open demands the backup.
			v.opt.Backup.URL = ""
			log, err := v.purge()
			assert.ErrorContains(t, err, "this database is a copy")
			assert.Contains(t, log, copyWarning)

			v.opt.Backup.URL, v.opt.OnlyUser = url, !test.leased
			log = v.use(func(*savepoint.Store[ledger.State]) {})
			assert.NotContains(t, log, copyWarning)
			assert.Subset(t, v.shared(), shared, "nothing repeats the purge by itself")

			if _, err = v.purge(); test.erasable {
				assert.NoError(t, err)
			} else {
				assert.ErrorIs(t, err, savepoint.ErrNotFound, "the first purge has removed the machine")
			}
			assert.Empty(t, v.shared())
		})
	}
}

// TestMovedDisk_StartsDuringAnOutage checks that a moved disk whose first start cannot reach the
// backup stays a copy, and keeps warning, until OnlyUser is set.
func TestMovedDisk_StartsDuringAnOutage(t *testing.T) {
	v := newVolume(t, true, true)
	v.move()
	require.NoError(t, os.Rename(v.backupDir(), v.backupDir()+".away"))
	db, err := savepoint.Open(v.path, &v.opt)
	require.NoError(t, err)
	require.NoError(t, os.Rename(v.backupDir()+".away", v.backupDir()))
	_ = db.Close() // The backup may be behind.

	log, err := v.purge()
	assert.ErrorIs(t, err, keystore.ErrNoKey)
	assert.Contains(t, log, copyWarning)
	v.opt.OnlyUser = true
	_, err = v.purge()
	assert.NoError(t, err)
	assert.Empty(t, v.shared())
}

// A failingMirror cannot delete while down is set.
type failingMirror struct {
	mirror.Mirror
	down atomic.Bool
}

func (m *failingMirror) Delete(ctx context.Context, name string) error {
	if m.down.Load() {
		return errors.New("the mirror is down")
	}
	return m.Mirror.Delete(ctx, name)
}

func (v *volume) failMirror() *failingMirror {
	m := &failingMirror{Mirror: v.opt.Mirrors[0]}
	m.down.Store(true)
	v.opt.Mirrors = []mirror.Mirror{m}
	return m
}

func TestPurge_MissingGamesAreNotOwedToMirrors(t *testing.T) {
	v := newVolume(t, false, false)
	v.failMirror()
	v.use(func(s *savepoint.Store[ledger.State]) {
		for n := range 1000 {
			require.ErrorIs(t, s.Purge(t.Context(), fmt.Sprint("missing-", n)), savepoint.ErrNotFound)
		}
		assert.NoError(t, s.Purge(t.Context(), "a"))
	})
}

// The disk moves while a mirror has yet to remove a purged game.
func TestMovedDisk_PendingRemoval(t *testing.T) {
	for _, onlyUser := range []bool{false, true} {
		v := newVolume(t, false, false)
		m := v.failMirror()
		_, err := v.purge()
		require.NoError(t, err)
		m.down.Store(false)
		v.move()

		v.opt.OnlyUser = onlyUser
		log := v.use(func(*savepoint.Store[ledger.State]) {})
		if onlyUser {
			assert.Empty(t, v.stored("mirror"))
		} else {
			assert.Regexp(t, "snapshot of a purged machine.*id=a", log)
			assert.NotEmpty(t, v.stored("mirror"))
		}
	}
}
