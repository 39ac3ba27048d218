package read_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/test/faulty"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// TestEquivalence_OneHistoryOneResult runs the same random history with different options, engines
// and interruptions. All results must be equal.
func TestEquivalence_OneHistoryOneResult(t *testing.T) {
	t.Parallel()
	kept := func() func(*savepoint.Options) *savepoint.DB {
		f := faulty.New(faulty.KeepOpen())
		return func(o *savepoint.Options) *savepoint.DB {
			o.Engine = f
			db, err := savepoint.Open("kept", o)
			require.NoError(t, err)
			return db
		}
	}
	file := func() func(*savepoint.Options) *savepoint.DB {
		path := filepath.Join(t.TempDir(), "game.db")
		return func(o *savepoint.Options) *savepoint.DB {
			db, err := savepoint.Open(path, o)
			require.NoError(t, err)
			return db
		}
	}
	tiny := savepoint.CacheOptions{Bytes: 6_000, TTL: time.Nanosecond}
	ways := []struct {
		name   string
		open   func() func(*savepoint.Options) *savepoint.DB
		reopen bool
		opt    savepoint.Options
	}{
		{"plain", kept, false, savepoint.Options{}},
		{"cache off", kept, false, savepoint.Options{Cache: savepoint.CacheOptions{Off: true}}},
		{"tiny cache", kept, false, savepoint.Options{Cache: tiny}},
		{"three machines in the cache", kept, false, savepoint.Options{Cache: savepoint.CacheOptions{Machines: 3, TTL: -1}}},
		{"no live states", kept, false, savepoint.Options{Cache: savepoint.CacheOptions{Bytes: 1}}},
		{"reopened", kept, true, savepoint.Options{}},
		{"queue of one", kept, true, savepoint.Options{Queue: 1}},
		{"other policy", kept, true, savepoint.Options{Snapshot: savepoint.SnapshotPolicy{OnClose: savepoint.Off, OnPhase: savepoint.On, MaxAge: time.Second}}},
		{"file", file, false, savepoint.Options{}},
		{"file, no compression, reopened, tiny cache", file, true, savepoint.Options{NoCompression: true, Cache: tiny}},
		{"erasable", kept, false, savepoint.Options{KeyStore: keystore.Dir(t.TempDir())}},
		{"file, erasable, reopened, tiny cache", file, true, savepoint.Options{KeyStore: keystore.Dir(t.TempDir()), Cache: tiny}},
		{"file, encrypted, reopened, tiny cache", file, true, savepoint.Options{Encryption: encryption.File(dbtest.KeyFile(t, 1)), Cache: tiny}},
	}
	seed, n := long.Seed(t), modelOps(t, long.Pick(120, 400), 12_000)
	var want []string
	for _, way := range ways {
		ok := t.Run(way.name, func(t *testing.T) {
			w := newWorld(t, seed, way.opt, true, way.open())
			w.skip = !way.reopen
			for range n {
				w.step()
			}
			got := w.transcript()
			w.all()
			require.NoError(t, w.db.Close())
			if want == nil {
				want = got
			}
			require.Equal(t, len(want), len(got))
			for i := range want {
				if want[i] != got[i] {
					t.Fatalf("seed %d: answer %d of %d:\n%.600s\n%.600s", seed, i, len(want), want[i], got[i])
				}
			}
		})
		if !ok {
			return
		}
	}
}
