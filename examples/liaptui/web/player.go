package web

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"strings"
	"unicode"

	"github.com/liap-tui/savepoint/examples/liaptui/game"
)

// A player is identified by a secret that the server gives to their browser, in a cookie that
// scripts cannot read. The game stores only a hash of the secret, the player's key. Players are
// therefore recognized after a restart, and access to the file, a backup or the inspector does not
// let anyone play as them.
const cookieName = "liaptui"

// keyOf returns the key of the request's sender, and issues a secret to a browser that has none.
// Visitors thus have a key before they take a seat, and the stream that they are already watching
// shows their hand once they do.
func keyOf(w http.ResponseWriter, r *http.Request) string {
	if key := knownKey(r); key != "" {
		return key
	}
	secret := rand.Text()
	http.SetCookie(w, &http.Cookie{ // Not Strict: a link from another site would omit the cookie and get a new one.
		Name: cookieName, Value: secret, Path: "/", MaxAge: 365 * 24 * 3600, HttpOnly: true, SameSite: http.SameSiteLaxMode, Secure: r.TLS != nil,
	})
	return hash(secret)
}

// knownKey returns the key of the request's sender, or "" if the browser has no secret.
func knownKey(r *http.Request) string {
	c, err := r.Cookie(cookieName)
	if err != nil || c.Value == "" {
		return ""
	}
	return hash(c.Value)
}

func hash(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:16])
}

// checkName returns name with its white space normalized, or an error that explains why it is
// invalid.
func checkName(name string) (string, error) {
	name = strings.Join(strings.Fields(name), " ")
	switch {
	case !strings.ContainsFunc(name, func(r rune) bool { return unicode.IsPrint(r) && r != ' ' }):
		return "", refused("Type a name first.")
	case len(name) > game.MaxName || strings.ContainsFunc(name, unicode.IsControl):
		return "", refused("Choose a shorter name, without special characters.")
	}
	return name, nil
}
