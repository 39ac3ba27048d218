package leaderboard

import (
	"context"
	"slices"

	"github.com/liap-tui/savepoint/internal/threshold"
)

// countBatch is the number of games that share a transaction. Top may have to wait for it.
var countBatch = threshold.New("leaderboard.countBatch", 32, 2)

// batchSize returns countBatch, or less if the engine limits the size of a transaction.
func (b *Board) batchSize() int {
	const itemsPerGame = 9 // a marker and two scores, each with a head, a new snapshot and an old one
	if limit := b.inner.Engine().Limits().MaxItems; limit > 0 {
		return min(countBatch, limit/itemsPerGame)
	}
	return countBatch
}

// updateScoresOrSkip is like updateScores for each ID in turn, but reports a game that cannot be
// counted instead of failing.
func (b *Board) updateScoresOrSkip(ctx context.Context, ids ...string) error {
	for batch := range slices.Chunk(ids, b.batchSize()) {
		err := b.updateTogether(ctx, batch)
		if err != nil && isFaultOfGame(ctx, err) {
			err = b.updateSingly(ctx, batch)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// updateTogether counts a batch of games, and fails if any of them does.
func (b *Board) updateTogether(ctx context.Context, ids []string) error {
	select {
	case b.counting <- struct{}{}:
		defer func() { <-b.counting }()
	case <-ctx.Done():
		return ctx.Err()
	}
	games, err := b.inner.Tips(ctx, b.games.Kind(), ids)
	if err != nil {
		return err
	}
	var markerIDs []string
	for id, game := range games {
		markerIDs = append(markerIDs, b.markerID(id, game.Created))
	}
	markers, err := b.inner.Tips(ctx, b.markers.Kind(), markerIDs)
	if err != nil {
		return err
	}
	var outcomes []outcome
	for _, id := range ids {
		_, marked := markers[b.markerID(id, games[id].Created)]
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
