package leaderboard

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	values "github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/report"
)

// gameStore has the methods of a savepoint.Store that do not depend on the type of its state.
type gameStore interface {
	Kind() string
	List(context.Context, savepoint.ListOptions) iter.Seq2[savepoint.Head, error]
	Unarchive(ctx context.Context, id string) (*report.Compact, error)
}

// A result is the outcome of a game.
type result struct {
	winner  Player
	created time.Time // of the machine that was read
}

// results reads the outcomes of games with the state S.
type results[S any] struct {
	games  *savepoint.Store[S]
	final  map[string]bool
	winner func(*S) Player
}

func (r results[S]) at(ctx context.Context, id string, seq uint64) (result, error) {
	game, err := r.games.At(ctx, id, savepoint.AtSeq(seq))
	if err != nil {
		return result{}, err
	}
	return r.judge(&game)
}

func (r results[S]) inSnapshot(ctx context.Context, id string, seq uint64) (result, error) {
	game, err := bridge.Of(r.games.DB()).SnapshotState(ctx, r.games.Kind(), id, seq)
	if err != nil {
		return result{}, err
	}
	return r.judge(game.(*savepoint.State[S]))
}

func (r results[S]) judge(game *savepoint.State[S]) (res result, err error) {
	defer values.Guard("the winner function of a leaderboard", &err)
	res.created = game.Created
	// game.Phase may be the name that a rolled-back release gave it.
	phase, err := bridge.Of(r.games.DB()).PhaseOf(r.games.Kind(), game)
	if err == nil && r.final[phase] {
		res.winner = r.winner(&game.Value)
	}
	return res, err
}

// winnerOf returns the winner of one life of the machine that was created at the given time. The
// error matches ErrNotFound if that machine has been purged.
func (b *Board) winnerOf(ctx context.Context, id string, created time.Time, life exchange.Life) (Player, error) {
	if !b.mayBeFinal(life.Phase, life.Unsure) { // The state is not needed, and may not be readable.
		return Player{}, nil
	}
	res, err := b.resultAt(ctx, id, life.Last)
	refused := errors.Is(err, savepoint.ErrDeleted) || errors.Is(err, savepoint.ErrNoPoint)
	if refused && life.Deletion > 0 { // A snapshot of the deleted game has its last state too.
		stored, failure := b.resultInSnapshot(ctx, id, life.Deletion)
		if !errors.Is(failure, savepoint.ErrNoPoint) {
			res, err = stored, failure
		}
	}
	if err == nil && !res.created.Equal(created) {
		return Player{}, savepoint.ErrNotFound
	}
	return res.winner, err
}

// mayBeFinal reports whether a game that was stored in a phase may be finished. unsure means
// that another version stored it, which may have had other phases.
func (b *Board) mayBeFinal(phase string, unsure bool) bool { return b.final[phase] || unsure }
