//go:build slow

package kinds_test

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keystore"
)

func TestExtract_FollowsTheGamesInPlay(t *testing.T) {
	long.Sweep(t)
	cost := func(finished int) (reads, size int64) {
		e, traffic := tappedEngine()
		db, s := openRallies(t, savepoint.Memory, savepoint.Options{Engine: e, NoVerify: true})
		bridge.Of(db).SetLargeKind(50)
		playRallies(t, db, s, "finished", finished, rallyHit{N: 100})
		playRallies(t, db, s, "g", 20, rallyHit{N: 1})
		extractRallies(t, db) // This finds the games in play, as a lobby or the timers would.
		traffic.read.Store(0)
		path := extractRallies(t, db)
		reads = traffic.read.Load()
		requireRehearsed(t, 20, 0, path, savepoint.Options{})
		info, err := os.Stat(path)
		require.NoError(t, err)
		return reads, info.Size()
	}
	youngReads, youngSize := cost(1000) // Both have more finished games than the sample takes.
	oldReads, oldSize := cost(3000)
	assert.Equal(t, youngReads, oldReads)
	assert.Equal(t, youngSize, oldSize)
}

func TestExtract_KindsAndVersions(t *testing.T) {
	none := func(*savepoint.DB) error { return nil }
	db, s := openRallies(t, savepoint.Memory, savepoint.Options{})
	playRallies(t, db, s, "finished", 3, rallyHit{N: 100})
	path := extractRallies(t, db)
	_, err := rehearsalOf(t, path, savepoint.Options{}, none)
	assert.NoError(t, err, "a kind whose games are all finished may be retired")
	err = rehearseRallies(t, path, savepoint.Options{}, func(k *rallyKind) { k.Version = savepoint.V(2, 0, 0) })
	assert.ErrorContains(t, err, "3 machines of version 1.0.0", "finished games need a migration too")

	playRallies(t, db, s, "g", 2, rallyHit{N: 1})
	path = extractRallies(t, db)
	_, err = rehearsalOf(t, path, savepoint.Options{}, none)
	assert.ErrorContains(t, err, "rally: the kind is not registered, but 2 of its machines")
	requireRehearsed(t, 2, 0, path, savepoint.Options{}, func(k *rallyKind) { k.Name, k.FormerNames = "match", []string{"rally"} })
	err = rehearseRallies(t, path, savepoint.Options{}, func(k *rallyKind) { delete(k.Events, "hit") })
	assert.ErrorContains(t, err, `records of event "hit"`)
	assert.ErrorIs(t, bridge.Of(db).Extract(t.Context(), path), fs.ErrExist)
}

type failingKeyStore struct{ keystore.Store }

func (failingKeyStore) Get(context.Context, string) ([]byte, error) {
	return nil, errors.New("connection refused")
}

func TestExtract_Keys(t *testing.T) {
	const secret = "the secret of the game"
	erasable := func(k *rallyKind) { k.Erasable = true }
	keyFile := func(digit string) encryption.Keys {
		path := filepath.Join(t.TempDir(), "keys")
		require.NoError(t, os.WriteFile(path, []byte("1 "+strings.Repeat(digit, 64)+"\n"), 0o600))
		return encryption.File(path)
	}
	for name, o := range map[string]savepoint.Options{
		"erasable":  {},
		"encrypted": {Encryption: keyFile("a"), HideIDs: true},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "erasable")
			o.KeyStore, o.NoCompression = keystore.Dir(t.TempDir()), true
			file := filepath.Join(t.TempDir(), "games.db")
			db, s := openRallies(t, file, o, erasable)
			playRallies(t, db, s, "player", 40, rallyHit{N: 1, Note: secret})
			path := extractRallies(t, db)
			b, err := os.ReadFile(path)
			require.NoError(t, err)
			assert.False(t, bytes.Contains(b, []byte(secret)))
			assert.Equal(t, !o.HideIDs, bytes.Contains(b, []byte("player17")))
			requireRehearsed(t, 40, 0, path, o, erasable)
			assert.ErrorContains(t, rehearseRallies(t, path, o, erasable, hitsTwice), "40 problems")

			require.NoError(t, s.Purge(t.Context(), "player3"))
			requireRehearsed(t, 39, 1, path, o, erasable)
			require.NoError(t, db.Close())

			for _, path := range []string{path, file} {
				wrong := o
				wrong.KeyStore = keystore.Dir(t.TempDir())
				assert.ErrorContains(t, rehearseRallies(t, path, wrong, erasable), "machines in play cannot be read")
				wrong.KeyStore = failingKeyStore{}
				assert.ErrorIs(t, rehearseRallies(t, path, wrong, erasable), keystore.ErrNoKey)
				wrong.KeyStore = nil
				assert.ErrorIs(t, rehearseRallies(t, path, wrong), savepoint.ErrProgram)
				if wrong = o; o.Encryption != nil {
					wrong.Encryption = keyFile("b")
					assert.ErrorIs(t, rehearseRallies(t, path, wrong, erasable), savepoint.ErrKey)
				}
			}
		})
	}
}

func TestExtract_CorruptGame(t *testing.T) {
	e := faulty.NewMemory(faulty.KeepOpen(), faulty.ChangeItems(func(machine string, it *engine.Item) bool {
		if strings.HasSuffix(machine, "g1") && it.Part == engine.PartEvent && it.Seq == 2 {
			it.Bytes, it.Pos, it.Err = nil, 0, &engine.Damage{Machine: machine, Part: "event", Seq: 2, Why: errors.New("bad checksum")}
		}
		return false
	}))
	db, s := openRallies(t, savepoint.Memory, savepoint.Options{Engine: e, NoVerify: true})
	playRallies(t, db, s, "g", 3, rallyHit{N: 1}, rallyHit{N: 2}, rallyHit{N: 3})
	requireRehearsed(t, 2, 1, extractRallies(t, db), savepoint.Options{})
	require.NoError(t, db.Rehearse(t.Context()))
	bridge.Of(db).EvictAll()
	path := extractRallies(t, db)
	requireRehearsed(t, 2, 1, path, savepoint.Options{})
	assert.ErrorContains(t, rehearseRallies(t, path, savepoint.Options{}, hitsTwice), "2 problems")
}

func TestExtract_Histories(t *testing.T) {
	ctx := t.Context()
	o := savepoint.Options{Archive: archive.Dir(t.TempDir())}
	file := filepath.Join(t.TempDir(), "games.db")
	db, s := openRallies(t, file, o)
	must := func(_ any, err error) {
		t.Helper()
		require.NoError(t, err)
	}
	playRallies(t, db, s, "g", 6, rallyHit{N: 1}, rallyHit{N: 2}, rallyHit{N: 3})
	must(s.Compact(ctx, "g0", savepoint.AtSeq(2)))
	must(s.Compact(ctx, "g1", savepoint.Latest()))
	must(s.Delete(ctx, "g2"))
	must(s.Delete(ctx, "g3"))
	must(s.Append(ctx, "g3", rallyHit{N: 4}))
	must(s.Fork(ctx, "g4", savepoint.AtSeq(1), "fork"))
	playRallies(t, db, s, "gusty", 2, rallyGust{}, rallyHit{N: 1}, rallyGust{}, rallyHit{N: 1})
	long := rallyHit{Note: strings.Repeat("x", 200_000)} // The game exceeds one write of the extract.
	for range 25 {
		must(s.Append(ctx, "long", long))
	}
	requireRehearsed(t, 9, 0, extractRallies(t, db), o)
	require.NoError(t, db.Close())
	requireRehearsed(t, 9, 0, file, o)

	// The games are not migrated yet, so it must still be possible to roll back this release.
	migration := rallyMigration(func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil })
	db, _ = openRallies(t, file, o, migration)
	path := extractRallies(t, db)
	requireRehearsed(t, 9, 0, path, o, migration)
	requireRehearsed(t, 9, 0, path, o)
}

func TestExtract_WhileGamesArePlayed(t *testing.T) {
	if !long.Race() {
		long.Sweep(t)
	}
	for _, strategy := range []savepoint.Strategy{savepoint.Hybrid, savepoint.SnapshotOnly} {
		o := savepoint.Options{Strategy: strategy}
		db, s := openRallies(t, savepoint.Memory, o)
		ctx, stop := context.WithCancel(t.Context())
		var players sync.WaitGroup
		for _, id := range []string{"a", "b", "c"} {
			players.Go(func() {
				for n := 1; ctx.Err() == nil && n < 20_000; n++ {
					_, err := s.Append(t.Context(), id, rallyHit{N: 1})
					if n%20 == 0 {
						err = errors.Join(err, s.Purge(t.Context(), id))
					}
					assert.NoError(t, err)
				}
			})
		}
		for range 5 {
			assert.NoError(t, rehearseRallies(t, extractRallies(t, db), o))
		}
		stop()
		players.Wait()
	}
}
