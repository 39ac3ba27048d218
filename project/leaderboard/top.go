package leaderboard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
)

// A Standing is one row of a leaderboard. It has no player ID, so you can send it to any visitor.
type Standing struct {
	Name string
	Wins int
	You  bool // the row belongs to the viewer
}

// Top returns the n players with the most wins, best first. The result is empty, but not nil, if
// nobody has won yet. viewer is the ID of the player who will see it, or "". To be certain that it
// includes a game that has just finished, call [Board.Count] first.
//
// Players with equal wins are in the order of Store.List. A corrupt score is omitted, and the
// database reports it like any corrupt machine. Top loads only the best scores, and a game of each
// for the name, however many players there are. If the games are erasable, Top can fail while the key
// store is down.
//
// A player who wins during the call has the old score or the new one. With savepoint.Options.Shared,
// the player may be missing from that one result if another process counts the win.
func (b *Board) Top(ctx context.Context, n int, viewer string) ([]Standing, error) {
	return b.top(ctx, n, viewer, func(r row) (string, error) {
		if r.Name == "" {
			return b.nameOf(ctx, r.id)
		}
		sources, err := b.sourcesOfNamed(ctx, r.id) // The stored name may have been erased.
		if err != nil {
			return "", err
		}
		return b.nameOf(ctx, r.id, sources...)
	})
}

// TopWithNames is like [Board.Top], but calls name with the ID of each player's [Score] instead of
// reading the games. Use it if you store the names elsewhere, or if you purge old games.
func (b *Board) TopWithNames(ctx context.Context, n int, viewer string, name func(player string) (string, error)) ([]Standing, error) {
	return b.top(ctx, n, viewer, func(r row) (string, error) { return name(r.id) })
}

// A row is a score with its ID.
type row struct {
	Score
	id string
}

func (b *Board) top(ctx context.Context, n int, viewer string, nameOf func(row) (string, error)) ([]Standing, error) {
	if n < 0 {
		return nil, b.wrap(fmt.Errorf("Top was asked for %d players: pass 0 or more", n))
	}
	r := ranking{Board: b, n: n, seen: map[string]bool{}}
	if err := r.fill(ctx); err != nil {
		return nil, b.wrap(err)
	}
	// The highest scores share their labels, and any score can change during the search.
	slices.SortStableFunc(r.best, func(x, y row) int { return cmp.Compare(y.Wins, x.Wins) })
	standings := []Standing{}
	for _, score := range r.best[:min(n, len(r.best))] {
		name, err := nameOf(score)
		if err != nil {
			return nil, b.wrap(err)
		}
		standings = append(standings, Standing{Name: name, Wins: score.Wins, You: score.id == b.scoreID(viewer)})
	}
	return standings, nil
}

// A ranking holds the state of one call of Top.
type ranking struct {
	*Board
	n    int
	best []row
	seen map[string]bool // the IDs of the scores in best

	labeled exchange.LabelLister
}

// fill adds the best scores, and those that may have risen past the search.
func (r *ranking) fill(ctx context.Context) (err error) {
	stop := r.rising.watch()
	defer stop()
	if r.labeled, err = r.inner.Labeled(ctx, r.scores.Kind()); err != nil {
		return err
	}
	if err := r.search(ctx, ""); err != nil {
		return err
	}
	for _, id := range stop() {
		if err := r.add(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

// search adds the best scores whose padded number of wins starts with prefix; see scoreLabels.
func (r *ranking) search(ctx context.Context, prefix string) error {
	if len(r.best) >= r.n {
		return nil
	}
	if len(prefix) == labelDigits {
		return r.collect(ctx, prefix)
	}
	for _, err := range r.labeled(prefix, 1) { // One score shows that there are any.
		for digit := 9; digit >= 0 && err == nil; digit-- {
			err = r.search(ctx, prefix+strconv.Itoa(digit))
		}
		return err
	}
	return nil
}

// collect adds the scores with a label of full length, until there are enough.
func (r *ranking) collect(ctx context.Context, label string) error {
	tied := label != strconv.Itoa(maxLabeled)
	for id, err := range r.labeled(label, r.n-len(r.best)) {
		if err != nil {
			return err
		}
		if err := r.add(ctx, id); err != nil {
			return err
		}
		if tied && len(r.best) >= r.n {
			break
		}
	}
	return nil
}

// add adds a score, unless it has been added before, has no wins or is corrupt.
func (r *ranking) add(ctx context.Context, id string) error {
	if r.seen[id] {
		return nil
	}
	score, err := r.scores.Load(ctx, id)
	if unlessGone(err) != nil && !isCorrupt(err) {
		return err
	}
	if score.Value.Wins > 0 {
		r.seen[id] = true
		r.best = append(r.best, row{score.Value, id})
	}
	return nil
}

func isCorrupt(err error) bool {
	return errors.Is(err, savepoint.ErrCorrupt) || errors.Is(err, savepoint.ErrQuarantined)
}
