//go:build slow

//lint:file-ignore U1000 The fields of the test types are used through reflection.

package keep_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/savepointtest"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var v1, v2, v3 = savepoint.V(1, 0, 0), savepoint.V(2, 0, 0), savepoint.V(3, 0, 0)

// deploys returns a function that closes the previous database and opens the same one again. It
// stores no snapshot at Close, so that the patches have to be replayed.
func deploys(t *testing.T) func() *savepoint.DB {
	engine := savepointtest.NewFaults(nil)
	var db *savepoint.DB
	return func() *savepoint.DB {
		if db != nil {
			require.NoError(t, db.Close())
		}
		db = open(t, savepoint.Memory, &savepoint.Options{Engine: engine, Snapshot: savepoint.SnapshotPolicy{OnClose: savepoint.Off}})
		return db
	}
}

func TestRegister_ReportsLostAndRetypedFields(t *testing.T) {
	type seat struct {
		gold int
		name string
	}
	type before struct {
		all    []*seat
		turn   *seat
		small  int8
		single seat
		spell  effect
	}
	deploy, shop := deploys(t), new(seat)
	g := &before{all: []*seat{{7, "ann"}}, small: -3, spell: bolt{}}
	g.turn = g.all[0]
	save(t, register(t, deploy(), keep.Kind[before]{Name: "game", External: map[string]any{"shop": shop}}), "g", g)

	{
		type seat struct {
			coins int
			name  []byte
		}
		type game struct {
			all    []*seat
			turn   seat
			small  uint8
			single *seat
			spell  fmt.Stringer
		}
		got := problems(t, deploy(), keep.Kind[game]{})
		for i, want := range []string{
			"game.small is stored as int8, which uint8 cannot hold",
			"game.turn is stored as pointer, which keep_test.seat cannot hold",
			"seat.name is stored as string, which []uint8 cannot hold",
			"stored games have the field seat.gold, and the type does not: if it was renamed, tag it `keep:\"gold\"`",
			`stored games may hold the type "bolt" in game.spell`,
			`stored games may hold the type "heal" in game.spell`,
			`stored games may hold the type "sum" in game.spell`,
			`stored games may refer to the external value "shop"`,
		} {
			require.Contains(t, got[i], want)
		}
	}

	// The field that held the shared seat is gone, and the other pointer still points to the seat.
	type newSeat struct {
		coins int `keep:"gold"`
		added bool
	}
	type after struct {
		turn   *newSeat
		small  float32
		single *newSeat
	}
	s := register(t, deploy(), keep.Kind[after]{Name: "game", Without: []string{"after.all", "after.spell", "newSeat.name", "shop"}})
	require.Equal(t, &after{&newSeat{coins: 7, added: false}, -3, &newSeat{}}, load(t, s, "g"))
}

func TestRegister_AcceptLossOf(t *testing.T) {
	type newer struct{ gold, silver int }
	type older struct{ gold int }
	path := tempFile(t)
	db := open(t, path, nil)
	save(t, register(t, db, keep.Kind[newer]{Name: "game"}), "g", &newer{1, 2})
	require.NoError(t, db.Close())
	s := register(t, open(t, path, &savepoint.Options{AcceptLossOf: []string{"game:older.silver"}}), keep.Kind[older]{Name: "game"})
	require.Equal(t, &older{1}, load(t, s, "g"))
}

func TestRegister_Twice(t *testing.T) {
	db := open(t, savepoint.Memory, nil)
	save(t, register(t, db, keep.Kind[Table]{Name: "game"}), "g", newTable("ann"))
	require.Equal(t, "ann", load(t, register(t, db, keep.Kind[Table]{Name: "game"}), "g").turn.name)
	require.Contains(t, problems(t, db, keep.Kind[war]{})[0], "different game type")
}

type (
	scoreV1 struct{ points int }
	scoreV2 struct{ cents int }
	scoreV3 struct {
		players []*Player
		leader  *Player
	}
)

var scoreMigrations = []keep.Migration{
	{From: v1, To: v2,
		Up: func(d savepoint.Doc) (savepoint.Doc, error) {
			return savepoint.Doc{"cents": d["points"].(int64) * 100}, nil
		},
		Down: func(g *scoreV2) (*scoreV1, error) { return &scoreV1{g.cents / 100}, nil }},
	{From: v2, To: v3,
		Up: func(g *scoreV2) (*scoreV3, error) {
			p := &Player{name: "ann", score: g.cents}
			return &scoreV3{[]*Player{p}, p}, nil
		},
		Down: func(g *scoreV3) (*scoreV2, error) { return &scoreV2{g.leader.score}, nil }},
}

// The patches of each version apply to the states of that version, at every point of the history.
func TestMigration_AcrossPatches(t *testing.T) {
	deploy := deploys(t)
	first := register(t, deploy(), keep.Kind[scoreV1]{Name: "game"})
	for points := 1; points <= 5; points++ {
		rewrite(t, first, "old", scoreV1{points})
		rewrite(t, first, "played", scoreV1{points})
	}
	second := register(t, deploy(), keep.Kind[scoreV2]{Name: "game", Version: v2, Migrations: scoreMigrations[:1]})
	require.EqualValues(t, 5, save(t, second, "played", load(t, second, "played")).Seq)
	require.EqualValues(t, 7, rewrite(t, second, "played", scoreV2{700}).Seq) // Record 6 is the migration.

	third := register(t, deploy(), keep.Kind[scoreV3]{Name: "game", Version: v3, Migrations: scoreMigrations,
		Labels: func(g *scoreV3) []string { return []string{fmt.Sprint(g.leader.score)} }})
	for i, want := range []int{100, 200, 300, 400, 500, 500, 700} {
		g := must(third.At(t.Context(), "played", savepoint.AtSeq(uint64(i+1)))).Value
		require.Equal(t, want, g.leader.score)
		require.Same(t, g.players[0], g.leader)
	}
	require.Equal(t, []string{"old"}, listed(t, third, savepoint.ListOptions{Label: "500"}))
	g := load(t, third, "played")
	must(third.Revert(t.Context(), "played", g, savepoint.AtSeq(2)))
	require.Equal(t, 200, g.leader.score)
	for state, err := range third.Machines().DB().States(t.Context(), "game", "played", savepoint.AtSeq(1)) {
		require.NoError(t, err)
		require.NotContains(t, state.Value, "$before")
	}
	require.Empty(t, must(third.Machines().Verify(t.Context(), "played")).Divergences)

	for _, to := range []savepoint.Version{v3, v1} {
		require.Empty(t, must(third.Machines().Migrate(t.Context(), savepoint.MigrateOptions{To: to})).Failed)
	}
	first = register(t, deploy(), keep.Kind[scoreV1]{Name: "game"})
	require.Equal(t, []*scoreV1{{5}, {2}}, []*scoreV1{load(t, first, "old"), load(t, first, "played")})
}

func TestMigration_Faulty(t *testing.T) {
	deploy := deploys(t)
	save(t, register(t, deploy(), keep.Kind[scoreV1]{Name: "game"}), "g", &scoreV1{1})
	kind := func(up any) keep.Kind[scoreV2] {
		return keep.Kind[scoreV2]{Name: "game", Version: v2, Migrations: []keep.Migration{{From: v1, To: v2, Up: up}}}
	}
	assert.Contains(t, problems(t, deploy(), kind(func(g *scoreV2) (*scoreV2, error) { return g, nil }))[0],
		"the argument of migration 1.0.0 to 2.0.0: stored games have the field scoreV2.points")

	for want, up := range map[string]any{
		`scoreV2 has the stored field "points", which would be lost`: func(d savepoint.Doc) (savepoint.Doc, error) { return d, nil },
		"scoreV2.cents is stored as a string":                        func(savepoint.Doc) (savepoint.Doc, error) { return savepoint.Doc{"cents": "1"}, nil },
		"no rate":                                                    func(*scoreV1) (*scoreV2, error) { return nil, errors.New("no rate") },
		"nil game":                                                   func(*scoreV1) (*scoreV2, error) { return nil, nil },
	} {
		for state, err := range register(t, deploy(), kind(up)).Active(t.Context()) {
			assert.Equal(t, "g", state.ID)
			assert.ErrorContains(t, err, want)
			assert.ErrorAs(t, err, new(*savepoint.MigrationError))
		}
	}
}

// A new minor version needs no migration, and its Labels still apply to the stored games.
func TestMigration_NewFunctions(t *testing.T) {
	deploy := deploys(t)
	save(t, register(t, deploy(), keep.Kind[match]{Name: "match", Phase: matches.Phase}), "m", &match{phase: "lobby", players: map[string]bool{"ann": true}})
	k := matches
	k.Version, k.Legal = savepoint.V(1, 1, 0), nil
	require.Equal(t, []string{"m"}, listed(t, register(t, deploy(), k), savepoint.ListOptions{Label: "player:ann"}))
}

// The games of a kind that used Store.Save move to package keep with a migration.
func TestMigration_FromStoreSave(t *testing.T) {
	type Canvas struct {
		Word    string
		Strokes []int
	}
	deploy := deploys(t)
	plain := must(savepoint.Register(deploy(), savepoint.Kind[Canvas]{Name: "game"}))
	must(plain.Save(t.Context(), "g", Canvas{"cat", []int{1}}))
	require.Contains(t, problems(t, deploy(), keep.Kind[Canvas]{})[0], "add a migration")

	s := register(t, deploy(), keep.Kind[Canvas]{Name: "game", Version: v2,
		Migrations: []keep.Migration{{From: v1, To: v2, Up: func(c *Canvas) (*Canvas, error) { return c, nil }}}})
	c := load(t, s, "g")
	c.Strokes = append(c.Strokes, 2)
	save(t, s, "g", c)
	require.Equal(t, &Canvas{"cat", []int{1, 2}}, load(t, s, "g"))
	require.Less(t, len(lastPatch(t, s, "g")), 30)
}
