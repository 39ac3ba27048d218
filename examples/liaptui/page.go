package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/examples/liaptui/web"
	"github.com/liap-tui/savepoint/inspect"
)

// pagePace is how long the bots think when somebody may look at them, unless -pace says something else.
const pagePace = 300 * time.Millisecond

// pageAddress returns the address that -http names, which is one of this machine; without a host it is localhost. The tables are for all who reach it. What
// package inspect shows stays on this machine.
func pageAddress(text string) (string, error) {
	const use = "use localhost:8080, or 0.0.0.0:8080 to play with others in your network"
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		return "", fmt.Errorf("-http is %q: %s", text, use)
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return "", fmt.Errorf("-http is %q, and %q is no port: %s", text, port, use)
	}
	if host == "" {
		host = "localhost"
	}
	if _, err := netip.ParseAddr(host); host != "localhost" && err != nil {
		return "", fmt.Errorf("-http is %q, and %q is no address of this machine: %s", text, host, use)
	}
	return net.JoinHostPort(host, port), nil
}

// listen opens the address of the page: nil if there is none.
func listen(c *config) (net.Listener, error) {
	if c.http == "" {
		return nil, nil
	}
	l, err := net.Listen("tcp", c.http)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf("another program uses %s: name another port with -http, or 0 for any", c.http)
	}
	return l, err
}

// pageURL is the address to open in a browser on this machine, and friendsURL the one on others: "" if there is none.
func pageURL(c *config, l net.Listener) string {
	host, _, _ := net.SplitHostPort(c.http) // parse has looked at it
	if all, err := netip.ParseAddr(host); err == nil && all.IsUnspecified() {
		host = "localhost"
	}
	return urlOf(host, l)
}

func friendsURL(c *config, l net.Listener) string {
	host, _, _ := net.SplitHostPort(c.http)
	if all, err := netip.ParseAddr(host); err != nil || !all.IsUnspecified() {
		return ""
	}
	addresses, _ := net.InterfaceAddrs() // without them nothing is printed
	for _, a := range addresses {
		if in, ok := a.(*net.IPNet); ok && in.IP.IsPrivate() && in.IP.To4() != nil {
			return urlOf(in.IP.String(), l)
		}
	}
	return ""
}

func urlOf(host string, l net.Listener) string {
	_, port, _ := net.SplitHostPort(l.Addr().String())
	return "http://" + net.JoinHostPort(host, port) + "/"
}

// servePage lets people play, and shows all games to who runs the server, until the server is closed.
func servePage(l net.Listener, store *savepoint.Store[game.Game], clock web.Clock) *http.Server {
	const all = "/debug/savepoint/"
	tables := web.Handler(store, clock)
	mux := http.NewServeMux()
	mux.Handle(all, inspect.Handler(store.DB(), inspect.Options{
		Actions: func(*http.Request) (string, bool) { return "operator", true }, // whoever may look: the user who runs the server
		Views:   []inspect.View{web.Views(store)},
	}))
	mux.Handle("/", tables)
	mux.HandleFunc("/{$}", func(w http.ResponseWriter, r *http.Request) {
		if w.Header().Set("Vary", "Accept"); strings.Contains(r.Header.Get("Accept"), "text/html") {
			tables.ServeHTTP(w, r)
		} else { // programs get the JSON of all games
			http.Redirect(w, r, all, http.StatusFound)
		}
	})
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		if err := store.RunTimers(ctx); ctx.Err() == nil && !errors.Is(err, savepoint.ErrClosed) {
			log.Print("liaptui: the tables of people stand still: ", err)
		}
	}()
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	go func() { _ = server.Serve(l); cancel() }() // ends with Close
	return server
}
