package handover

import (
	"net/http"
	"strings"
)

// isGRPC reports whether h is the header of a gRPC call. gRPC-Web is a different protocol.
func isGRPC(h http.Header) bool {
	rest, ok := strings.CutPrefix(h.Get("Content-Type"), "application/grpc")
	return ok && (rest == "" || rest[0] == '+' || rest[0] == ';')
}

// setUnavailable completes h, the response header of a gRPC call that this package has canceled.
// Unless the handler has reported another outcome, the client gets the status that it would get for
// a lost connection, which tells it to call again.
func setUnavailable(h http.Header) {
	const canceled, unavailable = "1", "14"
	if status := h.Get("Grpc-Status") + h.Get(http.TrailerPrefix+"Grpc-Status"); status != "" && status != canceled {
		return
	}
	h.Set("Content-Type", "application/grpc") // It matters only if the response has not begun.
	h.Set(http.TrailerPrefix+"Grpc-Status", unavailable)
	h.Set(http.TrailerPrefix+"Grpc-Message", "the server is restarting")
}
