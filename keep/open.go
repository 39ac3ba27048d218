package keep

import (
	"context"
	"errors"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
)

// Open is the shortest way to start a server that has one kind of game. It opens or creates the
// database at path, registers the kind, and returns the games in play (see [Store.Active]) in a map
// keyed by ID. The map is not nil unless Open fails.
//
// Open sets Options.Admin, so that the savepoint command can read the database while the server
// runs. It takes the other settings from the environment; see [savepoint.FromEnv]. For other
// options or several kinds, pass the result of FromEnv to [savepoint.Open], and call [Register].
//
// Every save is durable, so the database need not be closed; the next start then logs that it was
// not. To close it, stop your handlers and timers, and call Machines().DB().Close() on the Store.
//
// A game whose stored data is corrupt, or whose encryption key is missing, is logged and omitted.
// If a game cannot be loaded because of your code, such as a failing migration, Open fails instead.
func Open[T any](path string, k Kind[T]) (_ *Store[T], games map[string]*T, err error) {
	options, err := savepoint.FromEnv(&savepoint.Options{Admin: path != savepoint.Memory})
	if err != nil {
		return nil, nil, err
	}
	db, err := savepoint.Open(path, options)
	if err != nil {
		return nil, nil, err
	}
	s, err := Register(db, k)
	if err != nil {
		return nil, nil, errors.Join(err, db.Close())
	}
	games = map[string]*T{}
	for state, err := range s.Active(context.Background()) {
		switch {
		case err == nil:
			games[state.ID] = state.Value
		case state.ID == "" || errors.Is(err, savepoint.ErrProgram) || errors.Is(err, savepoint.ErrNewer):
			return nil, nil, errors.Join(err, db.Close())
		default:
			bridge.Of(db).Logger().Error("a game cannot be loaded, so the server starts without it; the game stays in the database", "kind", k.Name, "id", state.ID, "error", err)
		}
	}
	return s, games, nil
}
