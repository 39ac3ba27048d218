package leaderboard

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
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
// because they were broken or have no records, as after SnapshotOnly. It also retires the markers
// of purged games.
func (b *Board) sweep(ctx context.Context) error {
	// The markers are listed first, so that a new game is not mistaken for a purged one.
	unused, err := b.listMarkers(ctx)
	if err != nil {
		return err
	}
	var missed []savepoint.Head
	unreadable, err := b.listGames(ctx, func(game savepoint.Head) {
		id := bridge.MarkerID(game.ID, game.Created)
		counted, marked := unused[id]
		delete(unused, id)
		uncounted := !marked && b.mayBeFinal(game.Phase, game.Upcast)
		mayBeStale := marked && b.final[game.Phase] && !counted.After(game.Updated)
		if uncounted || mayBeStale {
			missed = append(missed, game)
		}
	})
	if err != nil {
		return err
	}
	// An unreadable game has no known time of creation, so all markers for its ID stay.
	maps.DeleteFunc(unused, func(id string, _ time.Time) bool {
		game, _ := unreadable.ofMarker(id)
		return game != ""
	})
	// Oldest first, so that a player's latest name is found first.
	slices.SortFunc(missed, func(x, y savepoint.Head) int { return x.Updated.Compare(y.Updated) })
	var ids []string
	for _, game := range missed {
		ids = append(ids, game.ID)
	}
	if err := b.updateScoresOrSkip(ctx, ids...); err != nil {
		return err
	}
	if err := exclusively(ctx, b.tidying, func() error { return b.tidyScores(ctx) }); err != nil {
		return err
	}
	return b.retireMarkers(ctx, slices.Sorted(maps.Keys(unused)))
}

var everyGame = savepoint.ListOptions{Deleted: true}

// listGames passes the head of each readable game to visit, even if the game is deleted, and returns
// the other games.
func (b *Board) listGames(ctx context.Context, visit func(savepoint.Head)) (gameSet, error) {
	unreadable := gameSet{}
	for game, err := range b.games.List(ctx, everyGame) {
		switch {
		case err == nil:
			visit(game)
		case game.ID != "" && isFaultOfGame(ctx, err):
			unreadable.add(game.ID)
		default:
			return nil, err
		}
	}
	return unreadable, nil
}

// A gameSet holds games whose heads cannot be read, so that only their IDs are known.
// The keys are the forms that an ID can have in a [bridge.MarkerID].
type gameSet map[string]string

func (s gameSet) add(id string) { s[id], s[bridge.HashedID(id)] = id, id }

// ofMarker returns the ID of the game in s that a marker is for, or "", and the time of creation
// that the marker states, in microseconds.
func (s gameSet) ofMarker(id string) (game string, created int64) {
	game, micros, _ := strings.CutLast(id, "@")
	created, _ = strconv.ParseInt(micros, 10, 64)
	return s[game], created
}

// listMarkers returns the time of each marker's last change, by ID. The time is zero if the marker
// is unreadable. Retired markers are omitted.
func (b *Board) listMarkers(ctx context.Context) (map[string]time.Time, error) {
	updated := map[string]time.Time{}
	for marker, err := range b.markers.List(ctx, savepoint.ListOptions{}) {
		if err != nil && marker.ID == "" {
			return nil, err
		}
		if strings.Contains(marker.ID, "@") {
			updated[marker.ID] = marker.Updated
		}
	}
	return updated, nil
}

// retireMarkers moves markers to their [bridge.RetiredID].
func (b *Board) retireMarkers(ctx context.Context, ids []string) error {
	for batch := range slices.Chunk(ids, purgeBatch) {
		var purges sync.WaitGroup
		errs := make([]error, len(batch))
		for i, id := range batch {
			purges.Go(func() { errs[i] = b.retire(ctx, id) })
		}
		purges.Wait()
		if err := cmp.Or(errs...); err != nil {
			return err
		}
	}
	return nil
}

func (b *Board) retire(ctx context.Context, id string) error {
	marker, err := b.markers.Load(ctx, id)
	if err == nil {
		_, err = b.markers.Save(ctx, bridge.RetiredID(id), marker.Value)
	}
	if err == nil { // The score is read after the write, because Erase may be listing the markers.
		err = b.forgetIfErased(ctx, bridge.RetiredID(id), marker.Value)
	}
	if unlessGone(err) != nil && !isCorrupt(err) {
		return err
	}
	return unlessGone(b.markers.Purge(ctx, id))
}
