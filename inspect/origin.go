package inspect

import "net/http"

// checkOrigin rejects a request that a page of another origin has sent.
//
// Browsers send Sec-Fetch-Site only over HTTPS and to localhost. Without that header, the check
// compares the Origin header with the Host header. A proxy that replaces Host therefore makes the
// inspector's own requests look cross-origin. The server cannot tell such requests from an attack,
// so it rejects them with an error that explains how to configure the proxy.
func checkOrigin(r *http.Request) error {
	err := new(http.CrossOriginProtection).Check(r)
	switch {
	case err == nil:
		return nil
	case r.Header.Get("Sec-Fetch-Site") != "":
		return refusef(http.StatusForbidden, "cross-site actions are not allowed: %w", err)
	}
	return refusef(http.StatusForbidden, "cross-site actions are not allowed: the request comes from %.100q, but its Host header is %.100q. "+
		"If this server is behind a proxy, make the proxy forward the Host header with its port. For nginx: proxy_set_header Host $http_host;",
		r.Header.Get("Origin"), r.Host)
}
