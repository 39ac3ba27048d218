package main

import (
	"context"
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"fmt"
	"net/http"

	"github.com/liap-tui/savepoint"
)

// This feature lets the players of a finished game meet at a new table. Each is seated only on
// request, so that nobody loses a game that they did not know of.
func init() {
	addFeature(func(_ context.Context, s *site) error {
		s.mux.HandleFunc("GET /tables/{id}/rematch", s.ifFinished(s.showRematch))
		s.mux.HandleFunc("POST /tables/{id}/rematch", s.ifFinished(s.joinRematch))
		return nil
	})
}

// A Rematch is what a viewer of a finished game learns about the next one.
type Rematch struct {
	ID      string   // empty until a player has asked for it
	Names   []string // of those who sit there
	MayJoin bool
}

// rematchID gives all players the same ID without a write to the finished game. The time
// distinguishes that game from a purged one with its ID.
func rematchID(game savepoint.Head) string {
	hash := sha256.Sum256(fmt.Appendf(nil, "%s %d", game.ID, game.Created.UnixMicro()))
	return base32.StdEncoding.EncodeToString(hash[:])[:idLength]
}

func (s *site) showRematch(w http.ResponseWriter, r *http.Request, game savepoint.State[Game]) {
	viewer := playerOf(r)
	rematch := Rematch{Names: []string{}, MayJoin: game.Value.seatOf(viewer) >= 0}
	next, err := s.games.Load(r.Context(), rematchID(game.Head))
	if err == nil {
		listing := describe(next.ID, &next.Value, viewer)
		rematch.ID, rematch.Names = next.ID, listing.Names
		rematch.MayJoin = rematch.MayJoin && listing.Free > 0 && !listing.Yours
	} else if errors.Is(err, savepoint.ErrNotFound) {
		err = nil
	}
	respond(w, r, rematch, err)
}

func (s *site) joinRematch(w http.ResponseWriter, r *http.Request, game savepoint.State[Game]) {
	id, seat := rematchID(game.Head), game.Value.seatOf(playerOf(r))
	if seat < 0 {
		http.Error(w, "only the players of a game can ask for a rematch", http.StatusForbidden)
		return
	}
	if _, err := s.games.Load(r.Context(), id); err != nil && !s.admitTable(w, r) {
		return
	}
	player := game.Value.players()[seat]
	open, join := rematchEvents(&game.Value, player)
	_, err := s.games.Update(r.Context(), id, func(next *savepoint.Machine[Game]) error {
		switch h := next.Head(); {
		case h.Seq == 0 || h.Deleted:
			return next.Append(open, join)
		case next.State().seatOf(player.ID) < 0:
			return next.Append(join)
		}
		return nil
	}, savepoint.By(player.ID))
	respond(w, r, struct{ ID string }{id}, err)
}
