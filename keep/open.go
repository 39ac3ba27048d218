package keep

import (
	"context"
	"errors"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
)

// open implements [Open]. It calls add for each game in play.
func open(path string, k *anyKind, add func(id string, game any)) (*store, error) {
	options, err := savepoint.FromEnv(&savepoint.Options{Admin: path != savepoint.Memory})
	if err != nil {
		return nil, err
	}
	db, err := savepoint.Open(path, options)
	if err != nil {
		return nil, err
	}
	s, err := register(db, k)
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	for state, err := range s.active(context.Background()) {
		switch {
		case err == nil:
			add(state.ID, state.Value)
		case state.ID == "" || errors.Is(err, savepoint.ErrProgram) || errors.Is(err, savepoint.ErrNewer):
			return nil, errors.Join(err, db.Close())
		default:
			bridge.Of(db).Logger().Error("a game cannot be loaded, so the server starts without it; the game stays in the database", "kind", k.Name, "id", state.ID, "error", err)
		}
	}
	return s, nil
}
