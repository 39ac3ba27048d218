// Package leaderboard counts the wins of each player, and stores the scores in the same database as
// the games. It needs only a function that returns the winner of a finished game:
//
//	board, err := leaderboard.New(games, winner, nil)
//	...
//	go board.Run(ctx)
//	...
//	best, err := board.Top(ctx, 10, viewer)
//
// Each player has a [Score], and each finished game has a [Marker] that says whose score includes
// it. Both change in one transaction, so counting a game again changes nothing, and the scores match
// the games after a crash, a restore or an import.
//
// # What counts
//
//   - A game counts while it is in a phase of Kind.Final, even if it is older than the leaderboard.
//   - After an undo or a repair, the win goes to the new winner, if there is one. Restarting a game
//     in place counts as an undo.
//   - A game that is deleted, archived or purged keeps its win. Store.Purge and retention first
//     count a game if that is necessary. A process that has not called [New] cannot do so. The
//     command "purge" then refuses; after another program, the log and DB.Health report the loss.
//   - A game that is purged and imported again counts once.
//   - A fork is another game, and so is a new game under a deleted or purged ID. Recovering such an
//     ID to a state of its earlier game changes the result of the new one.
//   - After a changed rule or a rollback, a game counts with the result that its players saw.
//     If a deleted game has not been counted and that result can no longer be read, it is a failure.
//   - A change to Kind.Final or to the winner function may leave the games that have already been
//     counted as they are. To count them again, choose other [Names].
//
// # Names
//
// The leaderboard stores only the IDs of the players. [Board.Top] reads each name from the player's
// latest win, so a name is gone as soon as it has been redacted there. If that game has been purged,
// one of the seven wins before it stands in, and otherwise the name is empty. If players should keep
// their names for longer than their games, call [Board.TopWithNames].
//
// # Failures
//
// If a game cannot be read, or the winner function panics, [Board.Run] reports the game in the log
// and in DB.Health, and continues with the others. It tries again when it next starts, and once a
// day, until a later game under the same ID has been counted.
//
// The log and DB.Health also warn of records that were compacted before Run had read them, as at the
// first start on a database with archived games. The latest game under each ID still counts. To
// count earlier ones, the leaderboard calls Store.Unarchive. Without an archive they are lost, and
// it cannot tell a new game from one that it has counted under the same ID. It then takes no win
// away, and adds one only if the winner is another player. The log has at most one such warning
// an hour.
package leaderboard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/service/projection"
)

// A Player is the winner of a game.
type Player struct {
	// ID identifies the player, and may be any string. It is empty if nobody has won, as in a draw.
	ID string
	// Name is what [Board.Top] shows, from the last counted win that had one. That may be an older
	// game, if [Board.Count] has counted a later one ahead of [Board.Run].
	Name string
}

// A Board is the leaderboard of one kind of game. It is safe for concurrent use.
type Board struct {
	db    *savepoint.DB
	inner bridge.DB
	log   *slog.Logger
	names Names

	games gameStore
	final map[string]bool
	// resultAt and resultInSnapshot read the state after a record of a game, and judge it.
	resultAt, resultInSnapshot func(ctx context.Context, id string, seq uint64) (result, error)

	scores  *savepoint.Store[Score]
	markers *savepoint.Store[Marker]
	rising  risingScores

	sweeps projection.Sweeps
	// counting is held during a batch. The sweep and the projection of a new leaderboard meet the same
	// games, and would otherwise both read them.
	counting chan struct{}
	tidying  chan struct{}       // held during tidyScores, and guards named
	named    map[string][]source // see sourcesOfNamed
}

// New returns the leaderboard of games, and registers the two [Kinds] in which it is stored. If
// names is nil, it has the default [Names]. Call New once for each leaderboard of a database.
//
// winner is called with a copy of a state in a phase of Kind.Final, and returns the zero Player if
// nobody has won. It may be called concurrently, and more than once for a game.
//
// The kind of the games must list its final phases. If it has the strategy SnapshotOnly, or belongs
// to package keep, the error matches [savepoint.ErrUnsupported].
func New[S any](games *savepoint.Store[S], winner func(*S) Player, names *Names) (*Board, error) {
	if games == nil || winner == nil {
		return nil, errors.New("leaderboard: New needs a Store and a winner function, but one of them is nil")
	}
	db := games.DB()
	b := &Board{db: db, inner: bridge.Of(db), names: names.withDefaults(), games: games}
	b.log = b.inner.Logger()
	b.final = b.inner.FinalPhases(games.Kind())
	b.counting, b.tidying = make(chan struct{}, 1), make(chan struct{}, 1)
	r := results[S]{games: games, final: b.final, winner: winner}
	b.resultAt = r.at
	b.resultInSnapshot = r.inSnapshot
	if err := b.checkGames(); err != nil {
		return nil, b.wrap(err)
	}
	if err := claimNames(db, b.names, b.register); err != nil {
		return nil, b.wrap(err)
	}
	b.sweeps = b.inner.Sweeps(games.Kind(), b.names.Markers, b.names.Projection)
	b.inner.OnErasure(games.Kind(), b.beforeErasure)
	_ = b.sweeps.Declare(context.Background()) // A read-only database fails here, and a sweep writes it too.
	return b, nil
}

// checkGames returns an error if the kind of the games cannot have a leaderboard.
func (b *Board) checkGames() error {
	switch kind := b.games.Kind(); {
	case b.inner.Patched(kind) != nil:
		return fmt.Errorf("%w: kind %q belongs to package keep: count its wins with project.Run", savepoint.ErrUnsupported, kind)
	case !b.inner.KeepsEvents(kind):
		return fmt.Errorf("%w: kind %q stores no events, so a projection cannot see its games end: use another strategy than SnapshotOnly", savepoint.ErrUnsupported, kind)
	case len(b.final) == 0:
		return fmt.Errorf("kind %q has no final phase: list the phases that end a game in Kind.Final", kind)
	}
	return nil
}

func (b *Board) register() (err error) {
	scores, markers := Kinds(&b.names)
	if b.scores, err = savepoint.Register(b.db, scores); err != nil {
		return fmt.Errorf("register the kind Names.Scores: %w", err)
	}
	if b.markers, err = savepoint.Register(b.db, markers); err != nil {
		return fmt.Errorf("register the kind Names.Markers: %w", err)
	}
	return nil
}

// Erase removes the wins of the player with the given ID, and keeps the player's games from
// adding them again, including future ones. The ID remains in the score, and in the marker of a game
// until at most a day after its purge. Erase reads the markers of all purged games. Other
// leaderboards are not affected.
func (b *Board) Erase(ctx context.Context, player string) error {
	if player == "" {
		return b.wrap(fmt.Errorf("%w: the ID of the player to erase is empty", savepoint.ErrBadID))
	}
	if err := b.removeName(ctx, b.scoreID(player)); err != nil && !isFaultOfGame(ctx, err) {
		return b.wrap(err)
	}
	_, err := b.scores.Save(ctx, b.scoreID(player), Score{Erased: true})
	if err == nil {
		err = b.forgetWinner(ctx, b.scoreID(player))
	}
	return b.wrap(err)
}

// wrap adds the name of the leaderboard to err, unless that is nil.
func (b *Board) wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("leaderboard %.60q: %w", b.names.Projection, err)
}
