// Package release060 is the part of the leaderboard of the WebSocket example 0.6.0 that reads and
// writes the database. Below the line, it is a copy that must not change.
package release060

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/liap-tui/savepoint"
)

// A Player is the winner of a game.
type Player struct{ ID, Name string }

// Open registers the kinds, and returns the functions that count a game and read the best players.
func Open[S any](games *savepoint.Store[S], winner func(*S) Player) (
	settle func(ctx context.Context, id string) error,
	top func(ctx context.Context, n int, viewer string) ([]standing, error),
	err error,
) {
	b, err := newLeaderboard(games, "over", winner)
	return b.settle, b.top, err
}

// ------------------------------------------------------------------------------------------------

type (
	// A score is the total of one player, stored under the player's ID.
	score struct {
		Name   string
		Wins   int
		Erased bool
	}
	// A marker records whose score includes a game, as of the game's record Seq.
	marker struct {
		Seq    uint64
		Winner string
	}
	// A standing is what a browser sees of a score.
	standing struct {
		Name string
		Wins int
		You  bool
	}
)

var markerKind, scoreKind = resultKind[marker]("marker", nil), resultKind("score", scoreLabels)

// resultKind returns a kind without history. Its machines are always in a final phase, so that a
// release without the kind can take over, but they never expire.
func resultKind[S any](name string, labels func(*S) []string) savepoint.Kind[S] {
	return savepoint.Kind[S]{
		Name: name, Labels: labels, Strategy: savepoint.SnapshotOnly, Snapshot: savepoint.SnapshotPolicy{Keep: 1},
		Phase: func(*S) string { return "counted" }, Final: []string{"counted"}, FinalAsStored: true,
		Retention: savepoint.RetentionPolicy{PurgeAfter: -1},
	}
}

// scoreLabels returns each prefix of the padded number of wins, so that top can search by digit.
func scoreLabels(s *score) (labels []string) {
	for i := 1; i <= digits && s.Wins > 0; i++ {
		labels = append(labels, fmt.Sprintf("%0*d", digits, s.Wins)[:i])
	}
	return labels
}

const digits = 7 // of the highest score that is ranked correctly

// markerID includes the time of creation, because a purged game's ID can be used again.
func markerID(game savepoint.Head) string { return fmt.Sprint(game.ID, "@", game.Created.UnixMicro()) }

// A leaderboard counts the wins in games with the state S. It knows no game's rules.
//
// The games' kind must store events, and their IDs must be at least 17 bytes below the limit; see
// markerID. If you recover a reused ID to its earlier game, that game's win counts again.
type leaderboard[S any] struct {
	games   *savepoint.Store[S]
	final   string          // the phase in which a game can have a winner
	winner  func(*S) Player // returns the zero Player if there is none
	scores  *savepoint.Store[score]
	markers *savepoint.Store[marker]
}

func newLeaderboard[S any](games *savepoint.Store[S], final string, winner func(*S) Player) (*leaderboard[S], error) {
	scores, err1 := savepoint.Register(games.DB(), scoreKind)
	markers, err2 := savepoint.Register(games.DB(), markerKind)
	return &leaderboard[S]{games, final, winner, scores, markers}, errors.Join(err1, err2)
}

// settle brings the scores up to date with a game. It can be called at any time, and repeatedly.
func (b *leaderboard[S]) settle(ctx context.Context, id string) error {
	latest, err := b.games.Load(ctx, id)
	if err != nil && !errors.Is(err, savepoint.ErrDeleted) {
		return unlessGone(err)
	}
	// A deleted game keeps its result, and a new game under its ID continues the same log.
	var began, deleted uint64
	for r, err := range b.games.Events(ctx, id, savepoint.EventRange{To: latest.Seq, InFile: true}) {
		switch {
		case err != nil && r.Seq == 0: // Other errors concern a single record.
			return unlessGone(err)
		case r.Reason == "created", r.Reason == "saved" && r.Seq == deleted+1:
			began = r.Seq
		case r.Name == "_deleted":
			deleted = r.Seq
			last, err := b.games.At(ctx, id, savepoint.AtSeq(r.Seq-1))
			if err == nil {
				err = b.count(ctx, last, began)
			}
			if unlessGone(err) != nil {
				return err
			}
		}
	}
	if errors.Is(err, savepoint.ErrDeleted) {
		return nil
	}
	return b.count(ctx, latest, began)
}

func unlessGone(err error) error {
	if errors.Is(err, savepoint.ErrNotFound) {
		return nil
	}
	return err
}

// count moves a game's win from the player in its marker to its winner, in one atomic write. began
// is the seq of the game's first record, or 0 if that is no longer in the log.
func (b *leaderboard[S]) count(ctx context.Context, game savepoint.State[S], began uint64) error {
	return b.games.DB().Update(ctx, func(tx *savepoint.Tx) error {
		m, err := b.markers.In(tx, markerID(game.Head))
		if err != nil || m.State().Seq >= game.Seq {
			return err
		}
		from, to := Player{ID: m.State().Winner}, b.winner(&game.Value)
		if m.State().Seq < began { // That win was in an earlier game with this ID.
			from = Player{}
		}
		if from.ID != to.ID {
			err = errors.Join(b.add(tx, from, -1), b.add(tx, to, +1))
		}
		return errors.Join(err, m.Save(marker{game.Seq, to.ID}))
	})
}

func (b *leaderboard[S]) add(tx *savepoint.Tx, p Player, wins int) error {
	if p.ID == "" {
		return nil
	}
	m, err := b.scores.In(tx, p.ID)
	if err != nil || m.State().Erased {
		return err
	}
	return m.Save(score{Name: cmp.Or(p.Name, m.State().Name), Wins: m.State().Wins + wins})
}

// top returns the n players with the most wins, best first. It loads no other player's score.
func (b *leaderboard[S]) top(ctx context.Context, n int, viewer string) ([]standing, error) {
	best := []standing{}
	for stack := []string{""}; len(stack) > 0 && len(best) < n; {
		prefix := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		for h, err := range b.scores.List(ctx, savepoint.ListOptions{Label: prefix, Limit: n - len(best)}) {
			if err != nil {
				return nil, err
			}
			if len(prefix) < digits {
				for digit := range 10 {
					stack = append(stack, fmt.Sprint(prefix, digit))
				}
				break
			}
			s, err := b.scores.Load(ctx, h.ID)
			if unlessGone(err) != nil {
				return nil, err
			}
			if s.Value.Wins > 0 {
				best = append(best, standing{s.Value.Name, s.Value.Wins, h.ID == viewer})
			}
		}
	}
	return best, nil
}
