package leaderboard

import (
	"context"
	"slices"

	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// countBatch is the number of games that share a transaction. Top may have to wait for it.
var countBatch = threshold.New("leaderboard.countBatch", 32, 2)

// batchSize returns countBatch, or less if the engine limits the size of a transaction.
func (b *Board) batchSize() int {
	const itemsPerGame = 12 // a marker, two scores and a list of sources, each with a head and two snapshots
	if limit := b.inner.Engine().Limits().MaxItems; limit > 0 {
		return min(countBatch, limit/itemsPerGame)
	}
	return countBatch
}

// updateScoresOrSkip is like updateScores for each ID in turn, but reports a game that cannot be
// counted instead of failing.
func (b *Board) updateScoresOrSkip(ctx context.Context, ids ...string) error {
	for batch := range slices.Chunk(ids, b.batchSize()) {
		err := exclusively(ctx, b.counting, func() error { return b.updateTogether(ctx, batch) })
		if err != nil && isFaultOfGame(ctx, err) {
			err = b.updateSingly(ctx, batch)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// exclusively calls fn while it holds a lock, unless ctx is done first.
func exclusively(ctx context.Context, lock chan struct{}, fn func() error) error {
	select {
	case lock <- struct{}{}:
		defer func() { <-lock }()
		return fn()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// updateTogether counts a batch of games, and fails if any of them does.
func (b *Board) updateTogether(ctx context.Context, ids []string) error {
	games, err := b.inner.Tips(ctx, b.games.Kind(), ids)
	if err != nil {
		return err
	}
	var markerIDs []string
	for id, game := range games {
		marker := bridge.MarkerID(id, game.Created)
		markerIDs = append(markerIDs, marker, bridge.RetiredID(marker))
	}
	markers, err := b.inner.Tips(ctx, b.markers.Kind(), markerIDs)
	if err != nil {
		return err
	}
	var outcomes []outcome
	for _, id := range ids {
		marker := bridge.MarkerID(id, games[id].Created)
		marked := markers[marker].Seq > 0 || markers[bridge.RetiredID(marker)].Seq > 0
		err := b.readOutcomes(ctx, id, games[id], marked, func(o outcome) error {
			outcomes = append(outcomes, o)
			return nil
		})
		if err != nil {
			return err
		}
	}
	for some := range slices.Chunk(outcomes, b.batchSize()) { // An ID can have many games.
		if err := b.store(ctx, some...); err != nil {
			return err
		}
	}
	return nil
}

// updateSingly counts the games of a batch that has failed, and skips those that are to blame.
func (b *Board) updateSingly(ctx context.Context, ids []string) error {
	skipped := false
	for _, id := range ids {
		if err := b.updateScores(ctx, id); err != nil && isFaultOfGame(ctx, err) {
			b.skip(id, err)
			skipped = true
		} else if err != nil {
			return err
		}
	}
	if skipped {
		return b.sweeps.Skipped(ctx)
	}
	return nil
}
