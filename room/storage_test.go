package room_test

import (
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/room"
)

// patience limits a wait on the real clock.
const patience = 20 * time.Second

// onFile runs fast races on the real clock, in the file at path. With a key store, the accounts are
// erasable.
func onFile(t *testing.T, path string, o savepoint.Options, k savepoint.Kind[race]) *server {
	s := &server{T: t}
	o.Logger = slog.New(slog.NewTextHandler(&s.log, nil))
	var err error
	s.db, err = savepoint.Open(path, &o)
	require.NoError(t, err)
	t.Cleanup(func() { s.db.Close() })
	s.races, err = savepoint.Register(s.db, k)
	require.NoError(t, err)
	accounts := accountKind
	accounts.Erasable = o.KeyStore != nil
	s.accounts, err = savepoint.Register(s.db, accounts)
	require.NoError(t, err)
	game := raceGame(s.accounts)
	game.Rate = 500
	s.Rooms, err = room.Run(t.Context(), s.races, game)
	require.NoError(t, err)
	return s
}

func (s *server) signUp(ids ...string) {
	for _, id := range ids {
		_, err := s.accounts.Append(s.Context(), id, SignedUp{id})
		require.NoError(s, err)
	}
}

// follow returns the frame of a match after n of them, or else its last.
func (s *server) follow(id string, n int) (last string) {
	ctx, cancel := context.WithTimeout(s.Context(), patience)
	defer cancel()
	for frame, err := range s.Frames(ctx, id, "") {
		if !assert.NoError(s, err, "after frame %q of %s", last, id) {
			break
		}
		if last, n = string(frame), n-1; n == 0 {
			break
		}
	}
	return last
}

// finish makes a race end at once, and waits for its result.
func (s *server) finish(id string) {
	_, err := s.races.Append(s.Context(), id, begun{0})
	require.NoError(s, err)
	assert.Contains(s, s.follow(id, -1), "true")
}

const endless = 1 << 30

// Snapshots, evictions, refused inputs, timers and other writers all meet the stall.
func TestPause_NoRoomWaits(t *testing.T) {
	for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.EventSourced, savepoint.SnapshotOnly, savepoint.Versioned} {
		for _, recorded := range []bool{false, true} {
			for name, cache := range map[string]savepoint.CacheOptions{"cached": {}, "evicted": {Machines: 1}} {
				t.Run(fmt.Sprint(strategy, "/", recorded, "/", name), func(t *testing.T) {
					t.Parallel()
					k := raceKind
					k.Strategy, k.Recorded, k.Unrecorded = strategy, recorded, !recorded
					k.Snapshot = savepoint.SnapshotPolicy{Events: 7, Keep: 2}
					k.Timer = func(st *savepoint.State[race]) (time.Time, savepoint.Event[race]) {
						if st.Value.Closed || st.Value.Tick%10 != 0 {
							return time.Time{}, nil
						}
						return st.Updated, stepped{}
					}
					s := onFile(t, filepath.Join(t.TempDir(), "races.db"), savepoint.Options{Cache: cache}, k)
					var background sync.WaitGroup
					t.Cleanup(background.Wait)
					background.Go(func() { s.races.RunTimers(t.Context()) })
					s.signUp("ann", "bob")
					ids := []string{"a", "b", "c"}
					for _, id := range ids {
						require.NoError(t, s.Start(t.Context(), id, begun{endless}))
					}
					s.follow("a", 20)

					paused, resume := make(chan struct{}), make(chan struct{})
					background.Go(func() {
						assert.NoError(t, s.db.Pause(t.Context(), func() error { close(paused); <-resume; return nil }))
					})
					<-paused
					background.Go(func() { s.races.Append(t.Context(), "a", stepped{}) })
					background.Go(func() { s.races.Load(t.Context(), "b") })
					assert.NoError(t, s.Send("c", "ann", "cheat"))
					for _, id := range ids {
						s.follow(id, 15)
					}
					close(resume)

					for _, id := range ids {
						s.finish(id)
					}
					assert.Equal(t, len(ids), s.gold("ann"))
					assert.Zero(t, s.log.count("a match has"))
				})
			}
		}
	}
}

func countFiles(t *testing.T, dir string) (n int) {
	require.NoError(t, filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			n++
		}
		return err
	}))
	return n
}

func TestPay_DuringAPurgeLeavesNoProfileAndNoKey(t *testing.T) {
	keys := t.TempDir()
	s := onFile(t, filepath.Join(t.TempDir(), "races.db"), savepoint.Options{KeyStore: keystore.Dir(keys)}, raceKind)
	s.signUp("bob")
	before := countFiles(t, keys)
	const rounds, races = 8, 6
	for round := range rounds {
		s.signUp("ann")
		var wg sync.WaitGroup
		for i := range races {
			wg.Go(func() {
				id := fmt.Sprint(round, "-", i)
				assert.NoError(t, s.Start(t.Context(), id, begun{1 + i}))
				s.follow(id, -1)
			})
		}
		time.Sleep(time.Duration(round) * 2 * time.Millisecond)
		assert.NoError(t, s.accounts.Purge(t.Context(), "ann"))
		wg.Wait()
		_, err := s.accounts.Load(t.Context(), "ann")
		require.ErrorIs(t, err, savepoint.ErrNotFound)
		require.Equal(t, before, countFiles(t, keys))
	}
	assert.Equal(t, rounds*races, s.gold("bob"))
}

// A restored backup still has a profile that was purged since, but no key for it. A key store whose
// disk is not mounted looks the same, so no reward may be dropped for that.
func TestPay_WaitsForAMissingKey(t *testing.T) {
	dir := t.TempDir()
	keys := &flakyKeys{Store: keystore.Dir(t.TempDir())}
	o, backup := savepoint.Options{KeyStore: keys}, filepath.Join(dir, "backup.db")
	s := onFile(t, filepath.Join(dir, "races.db"), o, raceKind)
	s.signUp("ann", "bob")
	require.NoError(t, s.Start(t.Context(), "m", begun{endless}))
	_, err := s.db.BackupFile(t.Context(), backup)
	require.NoError(t, err)
	require.NoError(t, s.accounts.Purge(t.Context(), "ann"))
	require.NoError(t, s.db.Close())
	require.NoError(t, os.Rename(backup, filepath.Join(dir, "races.db")))

	keys.down.Store(true)
	s = onFile(t, filepath.Join(dir, "races.db"), o, raceKind)
	_, err = s.races.Append(t.Context(), "m", begun{0})
	require.NoError(t, err)
	require.Eventually(t, func() bool { return s.log.count("a match has failed") > 0 }, patience, time.Millisecond)
	assert.False(t, s.stored("m").Closed)
	keys.down.Store(false)
	require.NoError(t, s.accounts.Purge(t.Context(), "ann"))
	assert.Contains(t, s.follow("m", -1), "true")
	assert.Equal(t, 1, s.gold("bob"))
	_, err = s.accounts.Load(t.Context(), "ann")
	assert.ErrorIs(t, err, savepoint.ErrNotFound)
}

// flakyKeys is a key store that seems empty while it is down.
type flakyKeys struct {
	keystore.Store
	down atomic.Bool
}

func (k *flakyKeys) Get(ctx context.Context, name string) ([]byte, error) {
	if k.down.Load() {
		return nil, os.ErrNotExist
	}
	return k.Store.Get(ctx, name)
}
