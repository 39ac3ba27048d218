package bridge

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/history"
	values "github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/projection"
)

// This file finds the markers of leaderboards, for package leaderboard and for a command that has
// neither the leaderboard nor its kinds.

// MarkerID returns the ID of a game's marker. It includes the time of creation, because a purged
// game's ID can be used again.
func MarkerID(game string, created time.Time) string {
	suffix := fmt.Sprint("@", created.UnixMicro())
	if core.CheckID(game+suffix) != nil { // It is too long.
		game = HashedID(game)
	}
	return game + suffix
}

// RetiredID returns the ID that a marker has once its game is purged. It hides the ID of the game,
// which may be personal data, and is the only ID of a marker without "@".
func RetiredID(markerID string) string { return HashedID(markerID) }

// HashedID returns a valid ID that stands for any string.
func HashedID(id string) string { return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(id))) }

// UncountedBy returns the name of a leaderboard whose scores lack the result of a game, or "".
func (b DB) UncountedBy(ctx context.Context, game savepoint.Head) (_ string, err error) {
	defer func() { err = values.Outward(err) }()
	notes, err := b.core.Engine.Notes(ctx)
	if err != nil {
		return "", err
	}
	boards, err := projection.Leaderboards(ctx, b.core.Notes, notes, game.Kind)
	if err != nil || len(boards) == 0 {
		return "", err
	}
	k := b.core.Kinds.FindOrStub(game.Kind)
	final, err := k.Catalog.StoredFinal(ctx)
	if err != nil {
		return "", err
	}
	id := MarkerID(game.ID, game.Created)
	for _, name := range slices.Sorted(maps.Keys(boards)) {
		m, err := b.readMarker(ctx, boards[name], id)
		if errors.Is(err, savepoint.ErrNotFound) {
			m, err = b.readMarker(ctx, boards[name], RetiredID(id))
		}
		if err != nil && !errors.Is(err, savepoint.ErrNotFound) {
			return "", err
		}
		lives, err := history.LivesFrom(ctx, b.core, k, game.ID, m.Seq)
		if err != nil {
			return "", err
		}
		if slices.ContainsFunc(lives.All, func(life exchange.Life) bool {
			mayBeTakenBack := m.Winner != "" && life.First <= m.Seq
			return life.Last > m.Seq && (mayBeTakenBack || slices.Contains(final, life.Phase))
		}) {
			return name, nil
		}
	}
	return "", nil
}

// marker mirrors leaderboard.Marker.
type marker struct {
	Seq    uint64
	Winner string
}

func (b DB) readMarker(ctx context.Context, kind, id string) (m marker, err error) {
	log := b.core.LogOf(b.core.Kinds.FindOrStub(kind), id)
	_, h, err := log.ReadHead(ctx)
	if err != nil {
		return m, err
	}
	s, err := log.Base(ctx, h.Snapshot)
	if err == nil {
		err = codec.Unmarshal(s.State, &m)
	}
	return m, err
}
