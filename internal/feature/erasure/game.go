package erasure

import (
	"context"
	"errors"

	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/repair"
)

// ErrIDTaken means that an ID may no longer belong to the game that the operator has seen.
var ErrIDTaken = errors.New("a new machine may have taken the ID, so nothing was changed: run the command again to see the current one")

// StoredGame identifies the game that has an ID, or had it until it was deleted. It reads only the
// head, so it also works for a corrupt game. It returns zero if there is none.
func StoredGame(ctx context.Context, db *core.DB, k *core.Kind, id string) repair.Game {
	_, h, err := db.LogOf(k, id).ReadHead(ctx)
	if err != nil && !errors.Is(err, savepoint.ErrNotFound) {
		return repair.Game{Created: -1} // differs from every readable game
	}
	if h.Deleted && h.Life > 0 {
		h.Life--
	}
	return repair.Game{Created: h.Created, Life: h.Life}
}

// CheckGame returns [ErrIDTaken] if want is not zero and another game has its ID.
func CheckGame(ctx context.Context, db *core.DB, k *core.Kind, id string, want repair.Game) error {
	if want == (repair.Game{}) {
		return nil
	}
	if now := StoredGame(ctx, db, k, id); now != want && now != (repair.Game{}) {
		return ErrIDTaken
	}
	return nil
}
