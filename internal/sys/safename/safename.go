// Package safename converts arbitrary strings to portable file names.
package safename

import (
	"crypto/sha256"
	"fmt"
	"strings"
)

// Of returns a name for s that every file system accepts. It consists of at most 120 letters,
// digits and the characters -, _ and %. Distinct strings get distinct names.
func Of(s string) string {
	name := FirstOf(s)
	if reserved[name] {
		return fmt.Sprintf("%%%02X%s", name[0], name[1:])
	}
	return name
}

// reserved holds the device names that Windows reserves in every directory.
var reserved = func() map[string]bool {
	all := map[string]bool{"con": true, "prn": true, "aux": true, "nul": true}
	for n := range 10 {
		all[fmt.Sprint("com", n)], all[fmt.Sprint("lpt", n)] = true, true
	}
	return all
}()

// FirstOf is like Of, but returns the name that savepoint's first release used, so that the files
// of that release can be found. It does not escape the device names that Windows reserves.
func FirstOf(s string) string {
	var b strings.Builder
	for _, c := range []byte(s) {
		if (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '-' || c == '_' {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, "%%%02X", c)
		}
	}
	if b.Len() <= 120 {
		return b.String()
	}
	return fmt.Sprintf("%.80s%%%x", b.String(), sha256.Sum256([]byte(s)))[:120]
}

// Path returns the slash-separated path of a machine's file. Each kind has a directory with up to
// 256 subdirectories, so that no directory grows too large.
func Path(kind, id string) string { return path(kind, id, Of) }

// FirstPath is like Path, but returns the path that savepoint's first release used; see FirstOf.
func FirstPath(kind, id string) string { return path(kind, id, FirstOf) }

func path(kind, id string, of func(string) string) string {
	sum := sha256.Sum256([]byte(id))
	return fmt.Sprintf("%s/%02x/%s", of(kind), sum[0], of(id))
}
