package leaderboard

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
)

// Earlier releases have stored each player's name in the score. This file removes those names. The
// first sweep does that, unless a purge, a redaction or Erase meets such a name before. Until then,
// Top ignores them.

// removeNameOfWinner makes sure that no name is stored for the counted winner of a game.
func (b *Board) removeNameOfWinner(ctx context.Context, id string) error {
	head, err := b.headOf(ctx, id)
	if err != nil || head.Seq == 0 {
		return err
	}
	marker, err := b.markers.Load(ctx, bridge.MarkerID(id, head.Created))
	if err != nil || marker.Value.Winner == "" {
		return unlessGone(err)
	}
	return b.removeName(ctx, marker.Value.Winner)
}

// removeName makes sure that no name is stored in a score. Unlike overwriting the score, that also
// clears the database's free space.
func (b *Board) removeName(ctx context.Context, scoreID string) error {
	if has, err := b.hasName(ctx, scoreID); !has {
		return err
	}
	// Finding the sources of one score takes as long as finding those of all.
	return exclusively(ctx, b.tidying, func() error {
		if has, err := b.hasName(ctx, scoreID); !has { // Another call has removed it.
			return err
		}
		return b.tidyScores(ctx)
	})
}

func (b *Board) hasName(ctx context.Context, scoreID string) (bool, error) {
	score, err := b.scores.Load(ctx, scoreID)
	return score.Value.Name != "", unlessGone(err)
}

// sourcesOfNamed returns the sources of a score that has a stored name. It writes nothing.
func (b *Board) sourcesOfNamed(ctx context.Context, scoreID string) (found []source, err error) {
	err = exclusively(ctx, b.tidying, func() error {
		has, err := b.hasName(ctx, scoreID)
		if _, known := b.named[scoreID]; has && !known {
			b.named, err = b.findNamed(ctx, func(context.Context, string, []source) error { return nil })
		}
		found = b.named[scoreID]
		return err
	})
	return found, err
}

// findNamed returns the sources of the scores that have a stored name, by ID. It passes each stored
// list of sources to visit.
func (b *Board) findNamed(ctx context.Context, visit func(context.Context, string, []source) error) (map[string][]source, error) {
	named := map[string][]source{}
	for head, err := range b.scores.List(ctx, savepoint.ListOptions{}) {
		if err != nil && head.ID == "" {
			return nil, err
		}
		score, err := b.scores.Load(ctx, head.ID)
		if err == nil && strings.HasPrefix(head.ID, sourcesPrefix) {
			err = visit(ctx, head.ID, sourcesIn(&score.Value))
		} else if err == nil && score.Value.Name != "" {
			named[head.ID] = nil
		}
		if err != nil && !isFaultOfGame(ctx, err) {
			return nil, err
		}
	}
	if len(named) == 0 {
		return nil, nil
	}
	var games []savepoint.Head
	unreadable, err := b.listGames(ctx, func(game savepoint.Head) { games = append(games, game) })
	if err != nil {
		return nil, err
	}
	slices.SortFunc(games, func(x, y savepoint.Head) int { return y.Updated.Compare(x.Updated) })
	for _, game := range games {
		if err := b.findSources(ctx, game.ID, named); err != nil && !isFaultOfGame(ctx, err) {
			return nil, err
		}
	}
	if err := b.sourcesFromMarkers(ctx, unreadable, named); err != nil {
		return nil, err
	}
	return named, nil
}

// sourcesFromMarkers is like findSources for unreadable games, whose markers name only the last
// winner. They may become readable again, as when the key store was denied or not mounted.
func (b *Board) sourcesFromMarkers(ctx context.Context, games gameSet, named map[string][]source) error {
	if len(games) == 0 {
		return nil
	}
	counted, err := b.listMarkers(ctx)
	if err != nil {
		return err
	}
	latestFirst := func(x, y string) int { return counted[y].Compare(counted[x]) }
	for _, id := range slices.SortedFunc(maps.Keys(counted), latestFirst) {
		game, created := games.ofMarker(id)
		if game == "" {
			continue
		}
		marker, err := b.markers.Load(ctx, id)
		if err != nil && !isFaultOfGame(ctx, err) {
			return err
		}
		if found, ok := named[marker.Value.Winner]; ok && len(found) < maxSources {
			named[marker.Value.Winner] = append(found, source{game, created, marker.Value.Seq})
		}
	}
	return nil
}

// replaceNames stores the result of findNamed instead of the names.
func (b *Board) replaceNames(ctx context.Context, named map[string][]source) error {
	// The purge of this marker makes the database clear its free space, which has the names too.
	// After a crash, a sweep purges it.
	const scratch = "@names"
	if _, err := b.markers.Save(ctx, scratch, Marker{}); err != nil {
		return err
	}
	for batch := range slices.Chunk(slices.Sorted(maps.Keys(named)), b.batchSize()) {
		err := b.db.Update(ctx, func(tx *savepoint.Tx) error {
			for _, id := range batch {
				if err := b.replaceName(tx, id, named[id]); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	b.named = nil
	return unlessGone(b.markers.Purge(ctx, scratch))
}

// findSources appends the wins under a game's ID to the lists in named that are not full.
func (b *Board) findSources(ctx context.Context, id string, named map[string][]source) error {
	wanted := func(scoreID string) bool {
		found, ok := named[scoreID]
		return ok && len(found) < maxSources
	}
	tips, err := b.inner.Tips(ctx, b.games.Kind(), []string{id})
	if err != nil {
		return err
	}
	if game := tips[id]; !game.Reused { // The marker is cheaper to read than the result.
		marker, err := b.markers.Load(ctx, bridge.MarkerID(id, game.Created))
		if err != nil || !wanted(marker.Value.Winner) {
			return err
		}
	}
	lives, err := b.inner.Lives(ctx, b.games.Kind(), id, 0)
	if err != nil {
		return err
	}
	for _, life := range slices.Backward(lives.All) {
		winner, err := b.winnerOf(ctx, id, lives.Created, life)
		if err != nil && !isFaultOfGame(ctx, err) {
			return err
		}
		scoreID := b.scoreID(winner.ID)
		listed := slices.ContainsFunc(named[scoreID], func(s source) bool { return s.Game == id })
		if winner.Name != "" && wanted(scoreID) && !listed {
			named[scoreID] = append(named[scoreID], source{id, lives.Created.UnixMicro(), life.Last})
		}
	}
	return nil
}

// replaceName removes the name from a score, and adds sources to it.
func (b *Board) replaceName(tx *savepoint.Tx, scoreID string, sources []source) error {
	m, err := b.scores.In(tx, scoreID)
	if err != nil || m.State().Name == "" {
		return err
	}
	for _, s := range sources {
		if err := b.addSource(tx, scoreID, s, false); err != nil {
			return err
		}
	}
	score := *m.State()
	score.Name = ""
	return m.Save(score)
}
