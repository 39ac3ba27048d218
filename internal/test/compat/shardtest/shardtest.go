// Package shardtest contains tests that the network engine modules share. They cover data stored by
// earlier releases, and what one owner of a shard leaves for the next.
package shardtest

import (
	"compress/gzip"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/test/compat"
)

// Variable is the environment variable that names the directory to which Run writes a dump for the
// current release. If it is not set, Run tests the existing dumps.
const Variable = "COMPAT_WRITE"

// Store is a server with one shard for the test.
type Store struct {
	Name    string
	Open    func(t *testing.T) engine.Engine // opens the shard, creating it if necessary
	Dump    func(t *testing.T) []byte
	Restore func(t *testing.T, dump []byte) // replaces the contents of the shard
}

// A shard is a dump of what a release stored, with that release's result of Games.Holds.
type shard struct {
	Dump  []byte
	Holds string
}

// Run restores the dump of each release in dir, checks that it has the contents that the release
// recorded, and then writes to it and reopens it.
func (s Store) Run(t *testing.T, dir string) {
	if to := os.Getenv(Variable); to != "" {
		s.write(t, filepath.Join(to, s.Name+".json.gz"))
		return
	}
	paths, err := filepath.Glob(filepath.Join(dir, "*", s.Name+".json.gz"))
	require.NoError(t, err)
	require.NotEmpty(t, paths)
	for _, path := range paths {
		release := filepath.Base(filepath.Dir(path))
		t.Run(release, func(t *testing.T) {
			f, err := os.Open(path)
			require.NoError(t, err)
			defer f.Close()
			z, err := gzip.NewReader(f)
			require.NoError(t, err)
			var old shard
			require.NoError(t, json.NewDecoder(z).Decode(&old))

			s.Restore(t, old.Dump)
			g := s.games(t)
			require.Equal(t, old.Holds, holds(t, g))
			require.NoError(t, g.Verify(t.Context()))
			if compat.HasBouts(release) {
				require.NoError(t, g.CheckBouts(t.Context()))
			}
			if compat.HasMatches(release) {
				require.NoError(t, g.CheckMatches(t.Context()))
			}
			if compat.HasDuels(release) {
				require.NoError(t, g.CheckDuels(t.Context()))
			}
			if compat.HasRealms(release) {
				require.NoError(t, g.CheckRealms(t.Context()))
			}
			if compat.HasBouts(release) {
				require.NoError(t, g.CountBouts(t.Context()))
			}
			require.NoError(t, g.Write(t.Context()))
			written := holds(t, g)
			require.NoError(t, g.DB.Close())
			g = s.games(t)
			require.Equal(t, written, holds(t, g), "after it was written to, and opened again")
			require.NoError(t, g.DB.Close())
		})
	}
}

func (s Store) write(t *testing.T, path string) {
	db := s.open(t)
	require.NoError(t, compat.Play(t.Context(), db, false))
	require.NoError(t, db.Close())
	g := s.games(t)
	require.NoError(t, g.GoOn(t.Context()))
	require.NoError(t, g.PlayMatches(t.Context()))
	require.NoError(t, g.PlayRealms(t.Context()))
	require.NoError(t, g.PlayDuels(t.Context()))
	require.NoError(t, g.PlayBouts(t.Context()))
	written := shard{Holds: holds(t, g)}
	require.NoError(t, g.DB.Close())
	written.Dump = s.Dump(t)
	f, err := os.Create(path)
	require.NoError(t, err)
	z := gzip.NewWriter(f)
	require.NoError(t, json.NewEncoder(z).Encode(written))
	require.NoError(t, z.Close())
	require.NoError(t, f.Close())
}

func (s Store) open(t *testing.T) *savepoint.DB {
	o := &savepoint.Options{Engine: s.Open(t), Snapshot: savepoint.SnapshotPolicy{OnClose: savepoint.Off}}
	if os.Getenv(Variable) != "" { // See Games.PlayBouts.
		o.Now = compat.Clock
		o.NoVerify = true
	}
	db, err := savepoint.Open(s.Name, o)
	require.NoError(t, err)
	t.Cleanup(func() { db.Close() })
	return db
}

func (s Store) games(t *testing.T) *compat.Games {
	g, err := compat.Register(s.open(t), false)
	require.NoError(t, err)
	return g
}

func holds(t *testing.T, g *compat.Games) string {
	t.Helper()
	held, err := g.Holds(t.Context())
	require.NoError(t, err)
	return held
}
