package upgrade

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/notnil/chess"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
	"github.com/liap-tui/savepoint/tests/integration/librarytest"
)

type Room struct {
	white, black string
	game         *chess.Game
}

func init() { savepoint.RegisterType("algebraic", chess.AlgebraicNotation{}) }

// The moves of each game before the upgrade, and after it.
var (
	opening = strings.Fields("e4 e5 Bc4 Nc6")
	ending  = strings.Fields("Qh5 Nf6 Qxf7#")
)

func plainKind() keep.Kind[Room] {
	return keep.Kind[Room]{Name: "room", Final: []string{"over"}, Phase: func(r *Room) string {
		if r.game.Outcome() != chess.NoOutcome {
			return "over"
		}
		return "playing"
	}}
}

func withPackages() keep.Kind[Room] {
	k := plainKind()
	k.Packages = []string{"github.com/notnil/chess"}
	return k
}

func withConversion() keep.Kind[Room] {
	k := plainKind()
	k.Conversions = []keep.Conversion{librarytest.Chess(chess.AlgebraicNotation{})}
	return k
}

type oldGame chess.Game

// migrating is step 1 of "When a library changes" in docs/ADOPTING.md.
func migrating() keep.Kind[Room] {
	type RoomV1 struct {
		white, black string
		game         *oldGame
	}
	k := withPackages()
	k.Conversions, k.Version = withConversion().Conversions, savepoint.V(2, 0, 0)
	k.Migrations = []keep.Migration{{
		From: savepoint.V(1, 0, 0), To: savepoint.V(2, 0, 0),
		Up: func(old *RoomV1) (*Room, error) {
			return &Room{white: old.white, black: old.black, game: (*chess.Game)(old.game)}, nil
		},
	}}
	return k
}

// migrated is step 3.
func migrated() keep.Kind[Room] {
	k := withConversion()
	k.Version = savepoint.V(2, 0, 0)
	return k
}

func TestUpgrade(t *testing.T) {
	old := buildOld(t)

	upgrade(t, old, "conversion", func(t *testing.T, path string) {
		begin(t, path, withConversion())
	}, func(t *testing.T, path string) {
		_, err := playOn(t, path, withConversion()).At(t.Context(), "playing", savepoint.AtSeq(1))
		require.NoError(t, err)
	})

	upgrade(t, old, "rejected", func(t *testing.T, path string) {
		begin(t, path, withPackages())
	}, func(t *testing.T, path string) {
		attached := withPackages()
		attached.Attach = func(string, *Room) {}
		for _, c := range []struct {
			kind keep.Kind[Room]
			want string
		}{
			{withPackages(), `lack Game.comments, .* upgraded, .* go back to the earlier version .*keep.Convert.* "Game.comments" in Kind.Without`},
			{attached, `lack Game.comments`},
			{withConversion(), `Room.game .* list a migration, .* docs/ADOPTING.md`},  // without step 1
			{migrating(), `lack oldGame.comments, .* go back to the earlier version`}, // step 1 too late
			{migrated(), `3 machines of version 1.0.0`},                               // without step 2
		} {
			for _, readOnly := range []bool{true, false} {
				db := open(t, path, readOnly)
				_, err := keep.Register(db, c.kind)
				require.ErrorAs(t, err, new(*savepoint.KindError))
				require.Regexp(t, c.want, err.Error())
				err = db.Rehearse(t.Context())
				require.ErrorIs(t, err, savepoint.ErrProgram)
				require.Regexp(t, c.want, err.Error())
				require.NoError(t, db.Close())
			}
		}
	})

	// Zero is right for a server that never calls MoveHistory.
	upgrade(t, old, "without", func(t *testing.T, path string) {
		begin(t, path, withPackages())
	}, func(t *testing.T, path string) {
		kind := withPackages()
		kind.Without = []string{"Game.comments"}
		db := open(t, path, false)
		rooms, err := keep.Register(db, kind)
		require.NoError(t, err)
		require.NoError(t, db.Rehearse(t.Context()))
		g := load(t, rooms, "playing").game
		for _, move := range ending {
			require.NoError(t, g.MoveStr(move))
		}
		require.Equal(t, chess.Checkmate, g.Method())
		require.Panics(t, func() { moveHistory(g) })
	})

	upgrade(t, old, "migration", func(t *testing.T, path string) {
		begin(t, path, withPackages())
	}, func(t *testing.T, path string) {
		rehearse(t, path, migrating())
		migrate(t, path, migrating())
	}, func(t *testing.T, path string) {
		_, err := playOn(t, path, migrated()).At(t.Context(), "playing", savepoint.AtSeq(1))
		require.ErrorIs(t, err, savepoint.ErrNoMigration)
	})

	// The new library refuses to replay a stored game.
	upgrade(t, old, "failing-conversion", func(t *testing.T, path string) {
		begin(t, path, converting(nil))
	}, func(t *testing.T, path string) {
		db := open(t, path, true)
		_, err := keep.Register(db, converting(errors.New("illegal move")))
		require.NoError(t, err)
		require.Regexp(t, `room "playing": .*game.*illegal move`, db.Rehearse(t.Context()))
	})

	upgrade(t, old, "interface", storeBoxed, migrateBoxed, playBoxed)
}

// converting returns a kind whose conversion returns err at each load.
func converting(err error) keep.Kind[Room] {
	k := plainKind()
	k.Conversions = []keep.Conversion{keep.Convert(
		func(g *chess.Game) (string, error) { return g.FEN(), nil },
		func(string) (*chess.Game, error) { return chess.NewGame(), err },
	)}
	return k
}

func migrate[T any](t *testing.T, path string, kind keep.Kind[T]) {
	db := open(t, path, false)
	store, err := keep.Register(db, kind)
	require.NoError(t, err)
	report, err := store.Machines().Migrate(t.Context(), savepoint.MigrateOptions{})
	require.NoError(t, err)
	require.Empty(t, report.Failed)
	require.NoError(t, db.Close())
}

func open(t *testing.T, path string, readOnly bool) *savepoint.DB {
	db, err := savepoint.Open(path, &savepoint.Options{ReadOnly: readOnly, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	t.Cleanup(func() { db.Close() })
	return db
}

func load(t *testing.T, rooms *keep.Store[Room], id string) *Room {
	state, err := rooms.Load(t.Context(), id)
	require.NoError(t, err)
	return state.Value
}

func save(t *testing.T, rooms *keep.Store[Room], id string, r *Room) {
	_, err := rooms.Save(t.Context(), id, r)
	require.NoError(t, err)
}

func play(t *testing.T, rooms *keep.Store[Room], id string, r *Room, moves []string) {
	for _, move := range moves {
		require.NoError(t, r.game.MoveStr(move))
		save(t, rooms, id, r)
	}
}

// begin stores a game in play, a finished one and a deleted one.
func begin(t *testing.T, path string, kind keep.Kind[Room]) {
	db := open(t, path, false)
	rooms, err := keep.Register(db, kind)
	require.NoError(t, err)
	for _, id := range []string{"playing", "resigned", "deleted"} {
		r := &Room{white: "ann", black: "bob", game: chess.NewGame()}
		r.game.AddTagPair("Event", "final")
		play(t, rooms, id, r, opening)
		switch id {
		case "resigned":
			r.game.Resign(chess.Black)
			save(t, rooms, id, r)
		case "deleted":
			require.NoError(t, rooms.Delete(t.Context(), id, r))
		}
	}
	require.NoError(t, db.Close())
}

func rehearse(t *testing.T, path string, kind keep.Kind[Room]) {
	db := open(t, path, true)
	_, err := keep.Register(db, kind)
	require.NoError(t, err)
	require.NoError(t, db.Rehearse(t.Context()))
	require.NoError(t, db.Close())
}

// playOn checks the games that begin has stored, and finishes the one in play.
func playOn(t *testing.T, path string, kind keep.Kind[Room]) *keep.Store[Room] {
	rehearse(t, path, kind)
	db := open(t, path, false)
	rooms, err := keep.Register(db, kind)
	require.NoError(t, err)

	want := chess.NewGame()
	want.AddTagPair("Event", "final")
	for _, move := range opening {
		require.NoError(t, want.MoveStr(move))
	}
	r := load(t, rooms, "playing")
	require.Equal(t, &Room{white: "ann", black: "bob", game: want}, r)
	play(t, rooms, "playing", r, ending)
	require.Len(t, moveHistory(r.game), len(opening)+len(ending))
	require.Equal(t, chess.Checkmate, load(t, rooms, "playing").game.Method())

	want.Resign(chess.Black)
	require.Equal(t, want, load(t, rooms, "resigned").game)
	for _, id := range []string{"playing", "resigned", "deleted"} {
		report, err := rooms.Machines().Verify(t.Context(), id)
		require.NoError(t, err)
		require.True(t, report.OK(), report)
	}
	require.Empty(t, db.Health().Reasons)
	return rooms
}
