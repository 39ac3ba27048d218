package leaderboard

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/pace"
	"github.com/liap-tui/savepoint/internal/threshold"
)

const sweepEvery = 24 * time.Hour

// purgeBatch is the number of markers whose purges share a commit. Moves wait during a purge.
var purgeBatch = threshold.New("leaderboard.purgeBatch", 256, 1)

// sweepDaily calls sweep until ctx is done. It continues the schedule of the previous process.
func (b *Board) sweepDaily(ctx context.Context) {
	for wait := b.sweeps.DueIn(ctx, sweepEvery); pace.Rest(ctx, wait) == nil; wait = sweepEvery {
		err := b.sweeps.Do(ctx, b.sweep)
		if err != nil && ctx.Err() == nil && !errors.Is(err, savepoint.ErrClosed) {
			b.log.Warn("a leaderboard cannot compare its markers with the games; it tries again in a day",
				"name", b.names.Projection, "error", err)
		}
	}
}

// sweep compares the markers with the games. It counts the games that the projection has missed,
// because they were broken or have no records, as after SnapshotOnly. It also removes the markers
// of purged games. A deleted game needs its marker, because it can be recovered.
func (b *Board) sweep(ctx context.Context) error {
	// The markers are listed first, so that a new game is not mistaken for a purged one.
	unused, err := b.listMarkers(ctx)
	if err != nil {
		return err
	}
	var missed []savepoint.Head
	err = b.matchMarkers(b.games.List(ctx, everyGame), unused, func(game savepoint.Head, counted time.Time, marked bool) {
		uncounted := !marked && b.mayBeFinal(game.Phase, game.Upcast)
		mayBeStale := marked && b.final[game.Phase] && !counted.After(game.Updated)
		if uncounted || mayBeStale {
			missed = append(missed, game)
		}
	})
	if err != nil {
		return err
	}
	// Oldest first, so that a score ends with the player's latest name.
	slices.SortFunc(missed, func(x, y savepoint.Head) int { return x.Updated.Compare(y.Updated) })
	var ids []string
	for _, game := range missed {
		ids = append(ids, game.ID)
	}
	if err := b.updateScoresOrSkip(ctx, ids...); err != nil {
		return err
	}
	if err := b.spareUnregistered(ctx, unused); err != nil {
		return err
	}
	return b.purgeMarkers(ctx, slices.Sorted(maps.Keys(unused)))
}

var everyGame = savepoint.ListOptions{Deleted: true}

// matchMarkers removes the markers of the given games from unused. It calls visit for each readable
// game, with the time of its marker's last change, if it has one.
func (b *Board) matchMarkers(games iter.Seq2[savepoint.Head, error], unused map[string]time.Time, visit func(game savepoint.Head, counted time.Time, marked bool)) error {
	unreadable := map[string]bool{}
	for game, err := range games {
		if err != nil && game.ID == "" {
			return err
		}
		if err != nil { // Its time of creation is unknown, so all markers for its ID stay.
			unreadable[game.ID] = true
			unreadable[hashed(game.ID)] = true
			continue
		}
		id := b.markerID(game.ID, game.Created)
		counted, marked := unused[id]
		delete(unused, id)
		visit(game, counted, marked)
	}
	maps.DeleteFunc(unused, func(id string, _ time.Time) bool {
		game := id[:max(0, strings.LastIndex(id, "@"))]
		return unreadable[game]
	})
	return nil
}

// spareUnregistered removes the markers of the games of unregistered kinds from unused. A release that
// misspells the kind, or renames it without Kind.FormerNames, does not see the earlier games. Without
// their markers, the corrected release would count them again.
func (b *Board) spareUnregistered(ctx context.Context, unused map[string]time.Time) error {
	if len(unused) == 0 {
		return nil
	}
	kinds, err := b.db.Kinds(ctx)
	if err != nil {
		return err
	}
	for _, kind := range kinds {
		if kind.Registered {
			continue
		}
		err := b.matchMarkers(b.db.List(ctx, kind.Name, everyGame), unused, func(savepoint.Head, time.Time, bool) {})
		if err != nil {
			return err
		}
	}
	return nil
}

// listMarkers returns the time of each marker's last change, by ID. The time is zero if the marker
// is unreadable.
func (b *Board) listMarkers(ctx context.Context) (map[string]time.Time, error) {
	updated := map[string]time.Time{}
	for marker, err := range b.markers.List(ctx, savepoint.ListOptions{}) {
		if err != nil && marker.ID == "" {
			return nil, err
		}
		updated[marker.ID] = marker.Updated
	}
	return updated, nil
}

func (b *Board) purgeMarkers(ctx context.Context, ids []string) error {
	for batch := range slices.Chunk(ids, purgeBatch) {
		var purges sync.WaitGroup
		errs := make([]error, len(batch))
		for i, id := range batch {
			purges.Go(func() { errs[i] = unlessGone(b.markers.Purge(ctx, id)) })
		}
		purges.Wait()
		if err := cmp.Or(errs...); err != nil {
			return err
		}
	}
	return nil
}
