package main

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/view"
)

// A feature is an optional part of the server. Its file calls addFeature from init, and no other
// file refers to it, so deleting the file removes the feature.
//
// The function runs when the server starts, but not in a rehearsal. It adds its routes to the site,
// and may start goroutines that end with ctx. An error is logged, and the games go on.
type feature func(ctx context.Context, s *site) error

// A site is what the features build on.
type site struct {
	games *savepoint.Store[Game]
	views *view.View[Game, Table]
	mux   *http.ServeMux
	lobby *lobby[Game, Listing]
	// admitTable counts a new table against the limits, or rejects the request and returns false.
	admitTable func(http.ResponseWriter, *http.Request) bool
}

// A Player is what the features know of a seat. Send browsers only the name.
type Player struct{ ID, Name string }

func playerLabel(id string) string { return "player:" + id }

// labels lets List find the games of a player.
func labels(g *Game) (labels []string) {
	for _, p := range g.players() {
		if p.ID != "" { // A redaction removes the ID.
			labels = append(labels, playerLabel(p.ID))
		}
	}
	return labels
}

var (
	features     []feature
	featureKinds []func(*savepoint.DB) error
	commandKinds []cli.Option
)

func addFeature(f feature) { features = append(features, f) }

// addKind makes a feature's own kind known to the server, its rehearsals and the commands. Call it
// from init. The feature gets the kind's store by calling savepoint.Register with the same kind.
func addKind[S any](k savepoint.Kind[S]) {
	commandKinds = append(commandKinds, cli.Kind(k))
	featureKinds = append(featureKinds, func(db *savepoint.DB) error {
		_, err := savepoint.Register(db, k)
		return err
	})
}

// ifFinished passes next the game whose ID is in the path, provided that the game is over.
func (s *site) ifFinished(next func(http.ResponseWriter, *http.Request, savepoint.State[Game])) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		switch game, err := s.games.Load(r.Context(), r.PathValue("id")); {
		case err != nil:
			respond(w, r, nil, err)
		case game.Phase != finalPhase:
			http.Error(w, "this game is not over", http.StatusConflict)
		default:
			next(w, r, game)
		}
	}
}

// respond sends result as JSON, unless err is set. The text of an error may reveal hidden state, so
// only a refusal by the rules is passed on.
func respond(w http.ResponseWriter, r *http.Request, result any, err error) {
	w.Header().Set("Cache-Control", "no-store")
	switch no, refused := errors.AsType[*savepoint.RefusedError](err); {
	case err == nil:
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(result)
	case refused:
		http.Error(w, no.Why.Error(), http.StatusConflict)
	case isAny(err, savepoint.ErrNotFound, savepoint.ErrBadID):
		http.Error(w, "this game does not exist", http.StatusNotFound)
	default:
		if r.Context().Err() == nil {
			slog.Error("a request has failed", "method", r.Method, "path", r.URL.Path, "error", err)
		}
		http.Error(w, "the server cannot do this now; try again", http.StatusServiceUnavailable)
	}
}
