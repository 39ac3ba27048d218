package continuous_test

import (
	"context"
	"io/fs"
	"log/slog"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/ledger"
)

// A recovery is a database that has just been opened. The games "a" and "b" have a corrupt record,
// which only the backup's previous generation has intact. The new generation waits for upload.
type recovery struct {
	backup.Target
	t       *testing.T
	store   *savepoint.Store[ledger.State]
	uploads chan struct{}
}

// listingKey marks the context of a Recover. Its value is called before each listing of the generations.
type listingKey struct{}

func newRecovery(t *testing.T) *recovery {
	path, target := filepath.Join(t.TempDir(), "game.db"), backup.Dir(t.TempDir())
	db, s := ledger.Reopen(t, path, ledger.Kind(100), &savepoint.Options{Backup: backup.Options{Target: target}})
	time.Sleep(time.Second) // The games are in the log, and not in the first full copy.
	ledger.Write(t, s, "a", 1, 9)
	ledger.Write(t, s, "b", 1, 9)
	require.NoError(t, db.Close())
	dbfile.CorruptValues(t, path, "events", "a", 4)
	dbfile.CorruptValues(t, path, "events", "b", 4)
	time.Sleep(time.Second)

	r := &recovery{Target: target, t: t, uploads: make(chan struct{})}
	_, r.store = ledger.Reopen(t, path, ledger.Kind(100), &savepoint.Options{Backup: backup.Options{Target: r}, Logger: slog.New(slog.DiscardHandler)})
	return r
}

func (r *recovery) Put(ctx context.Context, name string, data []byte) error {
	select {
	case <-r.uploads:
		return r.Target.Put(ctx, name, data)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (r *recovery) ListPage(ctx context.Context, prefix, token string) ([]string, string, error) {
	if before, ok := ctx.Value(listingKey{}).(func() error); ok && prefix == continuous.GenerationsIn {
		if err := before(); err != nil {
			return nil, "", err
		}
	}
	return r.Target.ListPage(ctx, prefix, token)
}

// upload lets the new generation make its full copy, which has the corrupt records.
func (r *recovery) upload() {
	close(r.uploads)
	time.Sleep(time.Second)
	all, err := backup.List(r.t.Context(), r.Target)
	require.NoError(r.t, err)
	require.Len(r.t, all, 2)
	require.NotEmpty(r.t, all[1].Copies)
}

// recover recovers a game, and calls before with the number of each listing, from 1.
func (r *recovery) recover(id string, before func(listing int) error) (listings int, err error) {
	ctx := context.WithValue(r.t.Context(), listingKey{}, func() error {
		listings++
		return before(listings)
	})
	rep, err := r.store.Recover(ctx, id, savepoint.RecoverOptions{})
	if err == nil {
		require.Equal(r.t, "backup", rep.Source)
		require.Equal(r.t, ledger.After(9), dbtest.Load(r.t, r.store, id).Value)
	}
	return listings, err
}

func TestRecover_GenerationAppearsAfterTheListing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecovery(t)
		_, err := r.recover("a", func(listing int) error {
			if listing == 2 { // by the first restore
				r.upload()
			}
			return nil
		})
		require.NoError(t, err)
	})
}

func TestRecover_RepeatedListingFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecovery(t)
		r.upload()
		listings, err := r.recover("a", func(listing int) error {
			if listing == 3 { // after the first restore
				return fs.ErrPermission
			}
			return nil
		})
		require.NoError(t, err)
		require.Greater(t, listings, 3)
	})
}

// In an outage, Recover asks the target only once, and keeps the file that it has restored before.
func TestRecover_Outage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecovery(t)
		r.upload()
		outage := func(int) error { return fs.ErrPermission }
		listings, err := r.recover("a", outage)
		require.Error(t, err)
		require.Equal(t, 1, listings)

		_, err = r.recover("a", func(int) error { return nil })
		require.NoError(t, err)
		_, err = r.recover("b", outage)
		require.NoError(t, err)
	})
}
