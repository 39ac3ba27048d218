package main

import (
	"context"
	"encoding/json"
	"log"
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
}

// A Player is what the features know of a seat. Send browsers only the name.
type Player struct{ ID, Name string }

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

// respond sends result as JSON, unless err is set. The text of an error may reveal hidden state, so
// it only goes to the log.
func respond(w http.ResponseWriter, r *http.Request, result any, err error) {
	w.Header().Set("Cache-Control", "no-store")
	switch {
	case err == nil:
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(result)
	case isAny(err, savepoint.ErrNotFound, savepoint.ErrBadID):
		http.Error(w, "this game does not exist", http.StatusNotFound)
	default:
		if r.Context().Err() == nil {
			log.Printf("%s %q: %v", r.Method, r.URL.Path, err)
		}
		http.Error(w, "the server cannot do this now; try again", http.StatusServiceUnavailable)
	}
}
