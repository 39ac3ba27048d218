package web

import (
	"fmt"
	"net/http"
)

// crossOrigin rejects a request from another site. Over plain HTTP the page's own requests look the
// same if a proxy replaces their Host header, so the message includes the fix.
func crossOrigin(w http.ResponseWriter, r *http.Request) {
	http.Error(w, fmt.Sprintf("Cross-site requests are not allowed: the request comes from %.100q, but its Host header is %.100q. "+
		"If this server is behind a proxy, make the proxy forward the Host header with its port. For nginx: proxy_set_header Host $http_host;",
		r.Header.Get("Origin"), r.Host), http.StatusForbidden)
}

// notFound answers an unknown path, which is what a proxy sends if it does not strip its prefix.
func notFound(w http.ResponseWriter, r *http.Request) {
	http.Error(w, fmt.Sprintf("There is no page %.100q. If a proxy serves this game under a path prefix, make it strip the prefix. "+
		"For nginx, end both location and proxy_pass with a slash: location /games/ { proxy_pass http://127.0.0.1:8080/; }",
		r.URL.Path), http.StatusNotFound)
}
