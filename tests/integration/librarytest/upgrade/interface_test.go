package upgrade

import (
	"testing"

	"github.com/notnil/chess"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

// These are the three releases of a server that holds the library's game in an interface.

type Rules interface{ MoveStr(string) error }

type Boxed struct{ rules Rules }

func storeBoxed(t *testing.T, path string) {
	savepoint.RegisterType("chess", &chess.Game{})
	store, err := keep.Register(open(t, path, false), keep.Kind[Boxed]{Name: "boxed", Packages: withPackages().Packages})
	require.NoError(t, err)
	b := &Boxed{chess.NewGame()}
	for _, move := range opening {
		require.NoError(t, b.rules.MoveStr(move))
	}
	_, err = store.Save(t.Context(), "a", b)
	require.NoError(t, err)
}

func convertedBoxed() keep.Kind[Boxed] {
	return keep.Kind[Boxed]{Name: "boxed", Version: savepoint.V(2, 0, 0), Conversions: withConversion().Conversions}
}

func migrateBoxed(t *testing.T, path string) {
	savepoint.RegisterType("chess", &oldGame{})
	type BoxedV1 struct{ rules any }
	kind := convertedBoxed()
	kind.Packages = withPackages().Packages
	kind.Migrations = []keep.Migration{{
		From: savepoint.V(1, 0, 0), To: kind.Version,
		Up: func(old *BoxedV1) (*Boxed, error) { return &Boxed{(*chess.Game)(old.rules.(*oldGame))}, nil },
	}}
	migrate(t, path, kind)
}

func playBoxed(t *testing.T, path string) {
	store, err := keep.Register(open(t, path, false), convertedBoxed())
	require.NoError(t, err)
	state, err := store.Load(t.Context(), "a")
	require.NoError(t, err)
	for _, move := range ending {
		require.NoError(t, state.Value.rules.MoveStr(move))
	}
	g := state.Value.rules.(*chess.Game)
	require.Equal(t, chess.Checkmate, g.Method())
	require.Len(t, moveHistory(g), len(opening)+len(ending))
}
