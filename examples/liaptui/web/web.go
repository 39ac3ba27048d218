// Package web lets people play Liap Tui in a browser, with friends and with bots.
//
//	clock := web.Clock{Turn: 45 * time.Second, Pace: 300 * time.Millisecond}
//	kind := stored.Kind()
//	kind.Timer = clock.Timer(db) // moves for the server, for bots and for players who ran out of time
//	games, err := savepoint.Register(db, kind)
//	http.Handle("/", web.Handler(games, clock, ""))
//	go games.RunTimers(ctx)
//
// A table has no game loop, and there is nothing to resume after a crash: a game continues because
// its timer is derived from its state.
//
// clock.go schedules the automatic moves, see.go defines what a player sees, player.go identifies
// players, move.go handles their actions, and stream.go sends them updates. restart.go reports where
// a game resumed, proxy.go explains a misconfigured proxy, and picture.go draws a game for the
// inspector. page/ contains the HTML, CSS and JavaScript.
package web

import (
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"net/http"
	"strings"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/view"
)

//go:embed page
var page embed.FS

// policy is the content security policy. The page may load only its own files and cannot turn
// strings into markup, so a name is displayed as text whatever it contains.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

type handler struct {
	games  *savepoint.Store[game.Game]
	tables *view.View[game.Game, Table] // the source of everything that is sent to players
	clock  Clock
	start  start

	durable bool   // the games survive a restart
	network string // see Handler
}

// Handler returns the handler for the players' pages, to be mounted at "/". The games' kind must
// use the Timer of the same clock. Call Handler before anything moves, because it records where the
// games resume.
//
// network is the URL at which other hosts reach the handler, or "" if they cannot. A player who has
// opened the page as localhost invites friends to it.
func Handler(games *savepoint.Store[game.Game], clock Clock, network string) http.Handler {
	h := &handler{games: games, tables: view.New(games, see), clock: clock, start: startOf(games.DB()), network: network}
	h.durable = games.DB().Path() != savepoint.Memory
	files, err := fs.Sub(page, "page")
	if err != nil {
		panic(err) // The files are embedded in the binary.
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) {
		keyOf(w, r) // Otherwise the two requests of a double click would come from two players.
		http.ServeFileFS(w, r, files, "lobby.html")
	})
	mux.HandleFunc("GET /table", func(w http.ResponseWriter, r *http.Request) { http.ServeFileFS(w, r, files, "table.html") })
	mux.Handle("GET /page/", http.FileServerFS(page))
	mux.HandleFunc("GET /tables", h.list)
	mux.HandleFunc("GET /watch", h.watch)
	mux.HandleFunc("GET /look", h.look)
	mux.HandleFunc("GET /resumed", h.resumed)
	mux.HandleFunc("GET /", notFound)
	mux.HandleFunc("POST /new", h.post(h.open))
	mux.HandleFunc("POST /sit", h.post(h.sit))
	mux.HandleFunc("POST /bots", h.post(h.bots))
	mux.HandleFunc("POST /redeal", h.post(h.redeal))
	mux.HandleFunc("POST /declare", h.post(h.declare))
	mux.HandleFunc("POST /play", h.post(h.play))
	protection := http.NewCrossOriginProtection() // Cross-site requests are not allowed.
	protection.SetDenyHandler(http.HandlerFunc(crossOrigin))
	own := protection.Handler(mux)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Security-Policy", policy)
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Referrer-Policy", "no-referrer")
		w.Header().Set("Cache-Control", "no-cache")
		if strings.HasSuffix(r.URL.Path, ".js") {
			w.Header().Set("Content-Type", "text/javascript; charset=utf-8") // Some systems map .js to a different type.
		}
		own.ServeHTTP(w, r)
	})
}

// refused is an error whose message is meant for the player.
type refused string

func (r refused) Error() string { return string(r) }

// fail tells a player why a request failed. Details go to the log.
func (h *handler) fail(w http.ResponseWriter, r *http.Request, table string, err error) {
	no, isRule := errors.AsType[*savepoint.RefusedError](err)
	text, isOurs := errors.AsType[refused](err)
	switch {
	case r.Context().Err() != nil: // The player has disconnected.
	case isOurs:
		http.Error(w, text.Error(), http.StatusConflict)
	case isRule && !errors.Is(err, game.ErrInvalid): // Validate can name hidden pieces.
		http.Error(w, h.withNames(r, table, no.Why.Error()), http.StatusConflict)
	case errors.Is(err, savepoint.ErrNotFound), errors.Is(err, savepoint.ErrBadID):
		http.Error(w, "There is no such table.", http.StatusNotFound)
	case errors.Is(err, savepoint.ErrClosed):
		http.Error(w, "The server is about to stop.", http.StatusServiceUnavailable)
	default:
		log.Print("liaptui: ", err)
		http.Error(w, "That did not work. See the server's log for the reason.", http.StatusInternalServerError)
	}
}

// withNames replaces the seat numbers in a rule's message with the players' names.
func (h *handler) withNames(r *http.Request, table, text string) string {
	seen, _ := h.tables.Load(r.Context(), table, "")
	for i, s := range seen.Value.Seats {
		if s.Name != "" {
			text = strings.ReplaceAll(text, fmt.Sprint("seat ", i), s.Name)
		}
	}
	return text
}

func send(w http.ResponseWriter, answer any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(answer) // An error means that the player has disconnected.
}
