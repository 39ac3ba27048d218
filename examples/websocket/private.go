package main

import (
	"cmp"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"net"
	"net/http"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/inspect"
	"github.com/liap-tui/savepoint/monitor"
	"github.com/liap-tui/savepoint/view"
)

// privateRoutes are for operators and their tools. Players must not reach this port.
func privateRoutes(games *savepoint.Store[Game], password string) http.Handler {
	db, mux := games.DB(), http.NewServeMux()
	mux.Handle("GET /readyz", monitor.ReadinessHandler(db))
	mux.Handle("GET /livez", monitor.LivenessHandler(db))
	mux.Handle("GET /healthz", monitor.HealthHandler(db))
	mux.Handle("GET /metrics", monitor.MetricsHandler(db))
	mux.Handle("/inspect/", inspector(games, password))
	mux.Handle("GET /{$}", http.RedirectHandler("/inspect/", http.StatusSeeOther))
	return mux
}

// inspectorURL returns the inspector's address on the private port, with its token.
func inspectorURL(private string) string {
	host, port, _ := net.SplitHostPort(private)
	if port == "0" { // Package handover logs the port that it has got.
		return inspect.URL("/inspect/") + " on the private port"
	}
	return inspect.URL("http://" + net.JoinHostPort(cmp.Or(host, "localhost"), port) + "/inspect/")
}

// inspector shows hidden state, so reaching the port is not enough: a whole cluster can reach a
// pod's. Without a password, it demands the token that the server prints.
func inspector(games *savepoint.Store[Game], password string) http.Handler {
	views := []inspect.View{inspect.ViewOf(view.New(games, see), playersByName)}
	if password == "" {
		return inspect.Handler(games.DB(), inspect.Options{Views: views})
	}
	want := sha256.Sum256([]byte(password))
	allow := func(r *http.Request) bool {
		_, given, _ := r.BasicAuth()
		got := sha256.Sum256([]byte(given))
		return subtle.ConstantTimeCompare(got[:], want[:]) == 1
	}
	pages := inspect.Handler(games.DB(), inspect.Options{Allow: allow, Views: views})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !allow(r) {
			w.Header().Set("WWW-Authenticate", `Basic realm="inspector"`)
			http.Error(w, "log in with any name and INSPECT_PASSWORD", http.StatusUnauthorized)
			return
		}
		pages.ServeHTTP(w, r)
	})
}

// playersByName returns the IDs of a game's players. It numbers those who have the same name.
func playersByName(g *Game) map[string]string {
	ids := map[string]string{}
	for _, p := range g.players() {
		name := p.Name
		for n := 2; ids[name] != ""; n++ {
			name = fmt.Sprintf("%s (%d)", p.Name, n)
		}
		ids[name] = p.ID
	}
	return ids
}
