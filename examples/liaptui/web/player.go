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

// A player is whoever has the secret that the server gave to their browser, in a cookie that
// scripts cannot read. The game has only a hash of it, the player's key: so players are known after
// a restart, and reading the file, a backup or the page of package inspect lets nobody play for
// them.
const cookieName = "liaptui"

// keyOf returns the key of who sends a request, and gives a secret to a browser that has none. So
// visitors have their key before they sit down, and the stream that they are watching shows their
// hand from then on.
func keyOf(w http.ResponseWriter, r *http.Request) string {
	if key := knownKey(r); key != "" {
		return key
	}
	secret := rand.Text()
	http.SetCookie(w, &http.Cookie{ // not strict: a link from another site would come without it, and get a new one
		Name: cookieName, Value: secret, Path: "/", MaxAge: 365 * 24 * 3600, HttpOnly: true, SameSite: http.SameSiteLaxMode, Secure: r.TLS != nil,
	})
	return hash(secret)
}

// knownKey is the key of who sends a request, or "" if the browser has no secret.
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

// checkName returns a name without blanks that nobody sees, or says what is wrong with it.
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
