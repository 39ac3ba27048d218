package inspect

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
)

// headers are set on every response. They let the inspector run only its own scripts and stop it
// from turning a string into markup, so an ID or a state is treated as data whatever it contains.
var headers = http.Header{
	"Content-Security-Policy": {"default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; " +
		"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"},
	"X-Content-Type-Options":       {"nosniff"},
	"Referrer-Policy":              {"no-referrer"},
	"Cross-Origin-Opener-Policy":   {"same-origin"},
	"Cross-Origin-Resource-Policy": {"same-origin"},
}

// foreign reports whether r was made by a web page of another site, or of another server on this
// host. Such a page cannot read the response, but it could keep the server busy or start a download
// from a frame. foreign returns false if the user has only followed a link from such a page.
//
// foreign relies on the Sec-Fetch headers, which browsers send only to localhost and over HTTPS.
func foreign(r *http.Request) bool {
	site := r.Header.Get("Sec-Fetch-Site")
	link := r.Header.Get("Sec-Fetch-Mode") == "navigate" && r.Header.Get("Sec-Fetch-Dest") == "document"
	return (site == "cross-site" || site == "same-site") && !link
}

// guardOf returns the function that decides whether a request may use the inspector. That function
// calls allow, or checkLocal if allow is nil. Its error is shown to the client.
func guardOf(allow func(*http.Request) bool) func(*http.Request) error {
	return func(r *http.Request) error {
		if allow != nil {
			if !allow(r) {
				return errors.New("the server's inspect.Options.Allow rejected this request")
			}
			return nil
		}
		if err := checkLocal(r); err != nil {
			return fmt.Errorf("the inspector is only available to the user who runs the server, on the same host, but %w; set inspect.Options.Allow to admit others", err)
		}
		return nil
	}
}

// checkLocal accepts a request only from a process on this host that runs as the server's user or
// as root. Such a process could read the database file anyway. The Host header must name this host
// too. Otherwise a site whose name resolves to 127.0.0.1 could read the games through a visitor's
// browser.
//
// A proxy on this host can make remote requests look local: by default, nginx adds no header and
// sets Host to the server's address. Such requests are rejected only if the proxy runs as another
// user, and not as root.
func checkLocal(r *http.Request) error {
	for _, proxied := range []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip", "Via"} {
		if r.Header.Get(proxied) != "" {
			return errors.New("the request came through a proxy")
		}
	}
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil || !from.Addr().Unmap().IsLoopback() || !isLoopback(r.Host) {
		return errors.New("the request's source or Host header is not localhost")
	}
	switch to := r.Context().Value(http.LocalAddrContextKey).(type) {
	case nil: // The application called the handler directly.
		return nil
	case *net.TCPAddr:
		return checkUser(unmapped(from), unmapped(to.AddrPort()))
	default:
		return errors.New("the request did not arrive over TCP, so its user is unknown")
	}
}

// unmapped converts an IPv4-mapped address, as a dual-stack listener reports it, to plain IPv4.
func unmapped(a netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(a.Addr().Unmap().WithZone(""), a.Port())
}

// isLoopback reports whether host, with or without a port, is localhost or a loopback address.
func isLoopback(host string) bool {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	if strings.EqualFold(host, "localhost") {
		return true
	}
	addr, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return err == nil && addr.Unmap().IsLoopback()
}
