package inspect

import (
	"crypto/rand"
	"crypto/subtle"
	"net/http"
	"slices"
	"strings"
	"sync"
)

// A request carries the token in its query or in a header. There is no cookie, because a browser
// would also send that to the other ports of the host. See page/token.js.
const (
	tokenParameter = "token"
	tokenHeader    = "Savepoint-Token"
)

// token returns the secret that admits a request if there is no Options.Allow. It belongs to the
// process, so it outlasts a handler, and is useless to whoever listens on the port afterward.
var token = sync.OnceValue(rand.Text)

// URL adds the token of this process to an address of the inspector. Print the result, and open it
// in a browser or pass it to curl. The token is random, and is valid until the process ends. It
// admits a request to any [Handler] of the process that has no [Options.Allow].
func URL(address string) string {
	separator := "?"
	if strings.Contains(address, "?") {
		separator = "&"
	}
	return address + separator + tokenParameter + "=" + token()
}

// hasToken reports whether r carries the token.
func hasToken(r *http.Request) bool {
	return slices.ContainsFunc(append(r.URL.Query()[tokenParameter], r.Header.Get(tokenHeader)), func(given string) bool {
		return subtle.ConstantTimeCompare([]byte(given), []byte(token())) == 1
	})
}

// withoutToken returns a text that is safe to store, even if it quotes a request or an address.
func withoutToken(text string) string { return strings.ReplaceAll(text, token(), "...") }
