package main

import (
	"context"
	"net/http"

	"github.com/liap-tui/savepoint/project/leaderboard"
)

func init() {
	scores, markers := leaderboard.Kinds(nil)
	addKind(scores)
	addKind(markers)
	addFeature(func(ctx context.Context, s *site) error {
		board, err := leaderboard.New(s.games, func(g *Game) leaderboard.Player {
			p := g.winner()
			return leaderboard.Player{ID: p.ID, Name: p.Name}
		}, nil)
		if err != nil {
			return err
		}
		go board.Run(ctx) // It reports failures in the log and in DB.Health.
		s.mux.HandleFunc("GET /leaderboard", func(w http.ResponseWriter, r *http.Request) {
			// Run is a moment behind, so first count the game that the visitor has just finished.
			if err := board.Count(r.Context(), r.FormValue("table")); err != nil {
				respond(w, r, nil, err)
				return
			}
			best, err := board.Top(r.Context(), 10, playerOf(r))
			respond(w, r, best, err)
		})
		return nil
	})
}
