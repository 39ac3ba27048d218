package main

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"log/slog"
	"net/http"
	"strconv"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/view"
)

const idLength = 12 // of a table

// routes are for players. The background work of the features ends with ctx.
func routes(ctx context.Context, games *savepoint.Store[Game], s settings) http.Handler {
	tables := &sockets[Game, Table]{
		games: games,
		views: view.New(games, see),
		parse: parseMove,
		deadline: func(s savepoint.State[Table]) time.Time {
			return deadline(games.DB(), s.Head, s.Value.Began, s.Value.Seconds)
		},
	}
	list := &lobby[Game, Listing]{games: games, phases: listedPhases, describe: describe}
	seated := func(r *http.Request) bool {
		game, err := games.Load(r.Context(), r.PathValue("id"))
		return err == nil && game.Value.seatOf(playerOf(r)) >= 0
	}
	admitTable := s.limitTables()
	mux := http.NewServeMux()
	page := s.page()
	mux.Handle("GET /page/", http.StripPrefix("/page", page))
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) {
		login(w, r)
		page.ServeHTTP(w, r)
	})
	mux.HandleFunc("GET /tables", func(w http.ResponseWriter, r *http.Request) {
		list.serve(w, r, playerOf(r))
	})
	mux.HandleFunc("POST /tables", func(w http.ResponseWriter, r *http.Request) {
		if !admitTable(w, r) {
			return
		}
		id := rand.Text()[:idLength]
		seconds, _ := strconv.Atoi(r.FormValue("seconds")) // Check refuses the result of an error.
		_, err := games.Append(r.Context(), id, Opened{seconds}, savepoint.By(playerOf(r)))
		if no, ok := errors.AsType[*savepoint.RefusedError](err); ok {
			http.Error(w, no.Why.Error(), http.StatusBadRequest)
		} else if err != nil {
			slog.Error("a table cannot be opened", "error", err)
			http.Error(w, "no table can be opened now; try again", http.StatusServiceUnavailable)
		} else {
			http.Redirect(w, r, "/?table="+id, http.StatusSeeOther)
		}
	})
	mux.HandleFunc("GET /tables/{id}", s.limitConnections(seated, func(w http.ResponseWriter, r *http.Request) {
		tables.serve(w, r, r.PathValue("id"), playerOf(r))
	}))
	shared := &site{games: games, views: tables.views, mux: mux, lobby: list, admitTable: admitTable}
	for _, start := range features {
		if err := start(ctx, shared); err != nil {
			slog.Error("a feature cannot be started", "error", err)
		}
	}
	return http.NewCrossOriginProtection().Handler(http.MaxBytesHandler(mux, maxRequest))
}

// login gives a new browser a secret. The server keeps no session, so a deploy logs nobody out.
func login(w http.ResponseWriter, r *http.Request) {
	if playerOf(r) == "" {
		http.SetCookie(w, &http.Cookie{
			Name: gameName, Value: rand.Text(), MaxAge: 365 * 24 * 60 * 60,
			HttpOnly: true, SameSite: http.SameSiteLaxMode,
			Secure: r.TLS != nil || r.Header.Get("X-Forwarded-Proto") == "https",
		})
	}
}

// playerOf returns the ID of the player who sent a request, or "" if there is none. The ID is a
// hash, so that the database does not contain the secret.
func playerOf(r *http.Request) string {
	cookie, err := r.Cookie(gameName)
	if err != nil {
		return ""
	}
	hash := sha256.Sum256([]byte(cookie.Value))
	return hex.EncodeToString(hash[:12])
}
