package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/examples/liaptui/game"
	"github.com/liap-tui/savepoint/examples/liaptui/web"
	"github.com/liap-tui/savepoint/inspect"
)

// pagePace is how long the bots think when there may be spectators, unless -pace is set.
const pagePace = 300 * time.Millisecond

// inspector is the path of the inspector.
const inspector = "/debug/savepoint/"

// pageAddress returns the address that -http specifies, which must belong to this host and defaults
// to localhost. Anyone who can reach it can use the tables, but the inspector needs the token in the
// printed addresses.
func pageAddress(text string) (string, error) {
	const use = "use localhost:8080, or 0.0.0.0:8080 to play with others in your network"
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		return "", fmt.Errorf("-http is %q: %s", text, use)
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return "", fmt.Errorf("-http is %q, and %q is not a valid port: %s", text, port, use)
	}
	if host == "" {
		host = "localhost"
	}
	if _, err := netip.ParseAddr(host); host != "localhost" && err != nil {
		return "", fmt.Errorf("-http is %q, and %q is not an address of this host: %s", text, host, use)
	}
	return net.JoinHostPort(host, port), nil
}

// listen listens on the address of -http.
func (c *config) listen() (net.Listener, error) {
	l, err := net.Listen("tcp", c.http)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf("%s is already in use: choose another port with -http, or 0 for any free port", c.http)
	}
	return l, err
}

// pageURL returns the URL to open in a browser on this host.
func pageURL(c *config) string {
	host, port, _ := net.SplitHostPort(c.http) // parse has validated it.
	if isUnspecified(host) {
		host = "localhost"
	}
	return urlOf(host, port)
}

// printURLs prints where people can play, on this host and on others, and where the inspector is.
// Both addresses for this host have the inspector's token, because the tables link to it.
func printURLs(w io.Writer, c *config) {
	fmt.Fprintf(w, "play at %s\n", inspect.URL(pageURL(c)))
	fmt.Fprintf(w, "replay any game in the inspector at %s\n", inspect.URL(pageURL(c)+inspector[1:]))
	if network := networkURL(c.http, net.InterfaceAddrs); network != "" {
		fmt.Fprintf(w, "others in your network play at %s\n", network)
	}
}

// networkURL returns the URL at which other hosts reach a server that listens on all interfaces. It
// prefers a private address. It returns "" for any other server, which has only one URL.
func networkURL(listening string, interfaces func() ([]net.Addr, error)) (found string) {
	host, port, _ := net.SplitHostPort(listening)
	if !isUnspecified(host) {
		return ""
	}
	addresses, _ := interfaces() // On error, there are none.
	for _, a := range addresses {
		in, ok := a.(*net.IPNet)
		if !ok || !in.IP.IsGlobalUnicast() || in.IP.To4() == nil {
			continue
		}
		if in.IP.IsPrivate() {
			return urlOf(in.IP.String(), port)
		}
		found = cmp.Or(found, urlOf(in.IP.String(), port))
	}
	return found
}

func isUnspecified(host string) bool {
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsUnspecified()
}

func urlOf(host, port string) string { return "http://" + net.JoinHostPort(host, port) + "/" }

// routes serves the tables to everyone, and the inspector to whoever has its token.
func routes(store *savepoint.Store[game.Game], c *config) http.Handler {
	tables := web.Handler(store, c.clock, networkURL(c.http, net.InterfaceAddrs))
	mux := http.NewServeMux()
	mux.Handle(inspector, inspect.Handler(store.DB(), inspect.Options{
		Actions: func(*http.Request) (string, bool) { return "operator", true },
		Views:   []inspect.View{web.Views(store), inspect.PictureOf(web.Picture)},
	}))
	mux.Handle("/", tables)
	mux.HandleFunc("/{$}", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Vary", "Accept")
		if strings.Contains(r.Header.Get("Accept"), "text/html") {
			tables.ServeHTTP(w, r)
		} else { // Clients other than browsers get all games as JSON.
			to := url.URL{Path: "." + inspector, RawQuery: r.URL.RawQuery}
			w.Header().Set("Location", to.String()) // Unlike http.Redirect, this keeps a proxy's path prefix.
			w.WriteHeader(http.StatusFound)
		}
	})
	return mux
}
