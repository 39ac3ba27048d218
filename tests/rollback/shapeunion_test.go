//go:build slow

package rollback_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	sp "github.com/liap-tui/savepoint"
)

// purseKind returns a release. Version 2 migrates only events.
func purseKind[S any](v sp.Version, more ...sp.Migration) sp.Kind[S] {
	if v.Major == 1 {
		return sp.Kind[S]{Name: "dice", Version: v, Events: sp.Events[S]{"raised": idleMove[S]{}}, Unrecorded: true}
	}
	return sp.Kind[S]{Name: "dice", Version: v, Events: sp.Events[S]{"bid": idleMove[S]{}}, Unrecorded: true, Migrations: append(newer.Migrations[:1:1], more...)}
}

func saveOnce[S any](t *testing.T, path string, v sp.Version, state S) {
	games := open(t, path, purseKind[S](v))
	must(games.Save(t.Context(), "g", state))
	require.NoError(t, games.DB().Close())
}

// requireRollback saves state in release k, rolls back, and expects 1.0.0 to load want. The
// rollback must need consent exactly for the fields in lost.
func requireRollback[New, Old any](t *testing.T, path string, k sp.Kind[New], state New, want Old, lost ...string) {
	games := open(t, path, k)
	must(games.Save(t.Context(), "g", state))
	rep, err := games.Migrate(t.Context(), back)
	require.Equal(t, lost, rep.Lost)
	if lost != nil {
		require.ErrorContains(t, err, lost[0])
		_, err = games.Migrate(t.Context(), backWithLoss)
	}
	require.NoError(t, err)
	require.NoError(t, games.DB().Close())
	got, err := open(t, path, purseKind[Old](v1)).Load(t.Context(), "g")
	require.NoError(t, err)
	require.Equal(t, want, got.Value)
}

func unchangedFrom(from sp.Version) sp.Migration {
	same := func(d sp.Doc) (sp.Doc, error) { return d, nil }
	return sp.Migration{From: from, To: sp.V(3, 0, 0), Up: same, Down: same}
}

// Down produces Gold, which both releases of 2.0.0 can read.
func TestShapeUnion_RenamedInAMiddleVersion(t *testing.T) {
	type wallet struct{ Cents int }
	path := filepath.Join(t.TempDir(), "games.db")
	saveOnce(t, path, v1, goldPurse{1})
	saveOnce(t, path, v2, goldPurse{2})
	saveOnce(t, path, v2, coinPurse{3})
	requireRollback(t, path, purseKind[wallet](sp.V(3, 0, 0), sp.Migration{
		From: v2, To: sp.V(3, 0, 0),
		Up:   sp.StructMigration(func(p coinPurse) (wallet, error) { return wallet{p.Coins * 100}, nil }),
		Down: sp.StructMigration(func(w wallet) (goldPurse, error) { return goldPurse{w.Cents / 100}, nil }),
	}), wallet{700}, goldPurse{7})
}

func TestShapeUnion_RenamedInAWithdrawnRelease(t *testing.T) {
	path := filepath.Join(t.TempDir(), "games.db")
	saveOnce(t, path, v1, goldPurse{1})
	require.NoError(t, open(t, path, purseKind[coinPurse](v1)).DB().Close())
	saveOnce(t, path, v1, goldPurse{2})
	requireRollback(t, path, purseKind[coinPurse](v2), coinPurse{7}, goldPurse{7})
}

func TestShapeUnion_RenamedInTheMajorVersion(t *testing.T) {
	path := filepath.Join(t.TempDir(), "games.db")
	saveOnce(t, path, v1, goldPurse{1})
	requireRollback(t, path, purseKind[coinPurse](v2), coinPurse{7}, goldPurse{7})
}

func TestShapeUnion_SkippedPatchRelease(t *testing.T) {
	path := filepath.Join(t.TempDir(), "games.db")
	saveOnce(t, path, v1, goldPurse{1})
	saveOnce(t, path, v2, widerPurse{2, 2})
	third := purseKind[widerPurse](sp.V(3, 0, 0), unchangedFrom(sp.V(2, 0, 1)))
	requireRollback(t, path, third, widerPurse{7, 8}, goldPurse{7}, "Extra")
}

// The alias is removed once all games have been migrated.
func TestShapeUnion_AliasRemoved(t *testing.T) {
	type plain struct{ Coins int }
	path := filepath.Join(t.TempDir(), "games.db")
	saveOnce(t, path, v1, goldPurse{1})
	saveOnce(t, path, v2, coinPurse{2})
	k := purseKind[plain](sp.V(2, 1, 0))
	k.Without = []string{"Gold"}
	requireRollback(t, path, k, plain{7}, goldPurse{7})
}

func TestShapeUnion_RecursiveTuples(t *testing.T) {
	type short struct {
		_msgpack struct{} `msgpack:",as_array"` //lint:ignore U1000 reflection reads the tag
		Next     *short
	}
	type middle struct {
		_msgpack struct{} `msgpack:",as_array"` //lint:ignore U1000 reflection reads the tag
		Next     *middle
		A        int
	}
	type long struct {
		_msgpack struct{} `msgpack:",as_array"` //lint:ignore U1000 reflection reads the tag
		Next     *long
		A, B     int
	}
	path := filepath.Join(t.TempDir(), "games.db")
	saveOnce(t, path, v1, struct{ T short }{})
	saveOnce(t, path, v1, struct{ T middle }{})
	requireRollback(t, path, purseKind[struct{ T long }](v2),
		struct{ T long }{long{Next: &long{A: 1, B: 2}}}, struct{ T middle }{middle{Next: &middle{A: 1}}}, "T.Next.B")
}

// Down restores Extra for 1.0.0. Version 2.0.0 discards that field.
func TestShapeUnion_FieldThatTheMiddleVersionLacks(t *testing.T) {
	path := filepath.Join(t.TempDir(), "games.db")
	saveOnce(t, path, v1, widerPurse{1, 1})
	middle := purseKind[goldPurse](v2)
	middle.Without = []string{"Extra"}
	playOnce(t, path, middle, idleMove[goldPurse]{})
	requireRollback(t, path, purseKind[widerPurse](sp.V(3, 0, 0), unchangedFrom(v2)), widerPurse{7, 8}, widerPurse{7, 8})
}

// 1.0.0 runs again after a release with Extra has been withdrawn.
func TestShapeUnion_WiderWithdrawnRelease(t *testing.T) {
	path := filepath.Join(t.TempDir(), "games.db")
	saveOnce(t, path, v1, goldPurse{1})
	require.NoError(t, open(t, path, purseKind[widerPurse](sp.V(1, 1, 0))).DB().Close())
	saveOnce(t, path, v1, goldPurse{2})
	requireRollback(t, path, purseKind[widerPurse](v2), widerPurse{7, 8}, goldPurse{7}, "Extra")
}
