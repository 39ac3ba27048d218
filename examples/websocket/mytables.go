package main

import (
	"context"

	"github.com/liap-tui/savepoint"
)

const finishedListed = 5 // per player

// This feature begins the lobby with the visitor's own tables, however busy the server is, and
// with the games that the visitor has finished last.
func init() {
	addFeature(func(_ context.Context, s *site) error {
		s.lobby.first = s.tablesOf
		return nil
	})
}

func (s *site) tablesOf(ctx context.Context, player string) ([]savepoint.State[Game], error) {
	label := playerLabel(player)
	unfinished, err := loadNewest(ctx, s.games, savepoint.ListOptions{Label: label, Limit: lobbySize}, listedPhases...)
	if err != nil {
		return nil, err
	}
	finished, err := loadNewest(ctx, s.games, savepoint.ListOptions{Label: label, Limit: finishedListed}, finalPhase)
	return append(unfinished, finished...), err
}
