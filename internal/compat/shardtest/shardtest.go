// Package shardtest contains tests that the modules of the network engines share: of what earlier
// releases have stored, and of what one owner of a shard leaves for the next.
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
	"github.com/liap-tui/savepoint/internal/compat"
)

// Variable names the directory for the dump of a release. Without it Run tests those that are
// there.
const Variable = "COMPAT_WRITE"

// Store is a server with one shard for the test.
type Store struct {
	Name    string
	Open    func(t *testing.T) engine.Engine // the shard, which is made if it is not there
	Dump    func(t *testing.T) []byte
	Restore func(t *testing.T, dump []byte) // in place of what the shard has
}

// A shard is what a release has stored, and what it has found in it.
type shard struct {
	Dump  []byte
	Holds string
}

// Run restores the dump of each release in a directory, finds in it what the release has found, and
// goes on with it.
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
			if compat.HasMatches(release) {
				require.NoError(t, g.CheckMatches(t.Context()))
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
	db, err := savepoint.Open(s.Name, &savepoint.Options{Engine: s.Open(t), Snapshot: savepoint.SnapshotPolicy{OnClose: savepoint.Off}})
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
