package leaderboard

import (
	"context"
	"errors"
	"strings"

	"github.com/liap-tui/savepoint"
)

// A retired marker names its winner only so that an import can move the win. This file removes the
// ID once there is no win to move.

// forgetWinner removes the ID of an erased score from all retired markers.
func (b *Board) forgetWinner(ctx context.Context, scoreID string) error {
	for head, err := range b.markers.List(ctx, savepoint.ListOptions{}) {
		if err != nil && head.ID == "" {
			return err
		}
		if strings.Contains(head.ID, "@") {
			continue
		}
		marker, err := b.markers.Load(ctx, head.ID)
		if err == nil && marker.Value.Winner == scoreID {
			_, err = b.markers.Save(ctx, head.ID, Marker{Seq: marker.Value.Seq})
		}
		if unlessGone(err) != nil && !isCorrupt(err) {
			return err
		}
	}
	return nil
}

// forgetIfErased removes the winner from a retired marker if that score is erased or purged.
func (b *Board) forgetIfErased(ctx context.Context, id string, marker Marker) error {
	if marker.Winner == "" {
		return nil
	}
	score, err := b.scores.Load(ctx, marker.Winner)
	if score.Value.Erased || errors.Is(err, savepoint.ErrNotFound) {
		_, err = b.markers.Save(ctx, id, Marker{Seq: marker.Seq})
	}
	return err
}
