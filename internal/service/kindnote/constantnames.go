package kindnote

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"reflect"
	"regexp"
	"strings"
	"unicode"
)

// maxConstants is how many numbers of a type, starting at 0, are asked for their names.
const maxConstants = 1024

// counter matches the name of a last constant that only counts the others, such as numSuits. It
// moves whenever a constant is appended. With -trimprefix, stringer calls SuitCount just Count.
var counter = regexp.MustCompile(`^_|^(?:n|[nN]um|[mM]ax|NUM|MAX)[A-Z_]|(?:Count|Max|Num|COUNT|MAX|_count|_max)$|(?i:sentinel)$|^(?:count|max|num)$`)

// namesOf returns the names of the constants of an integer type, by number. A number has the empty
// name if it is no constant, or shares its name with another. The result is empty if the type has no
// String method, or if that formats a quantity.
func namesOf(t reflect.Type) []string {
	p := reflect.New(t)
	stringer, ok := p.Interface().(fmt.Stringer)
	if !ok {
		return nil
	}
	var names []string
	for v := p.Elem(); len(names) < maxConstants; {
		if n := len(names); v.CanInt() && !v.OverflowInt(int64(n)) {
			v.SetInt(int64(n))
		} else if v.CanUint() && !v.OverflowUint(uint64(n)) {
			v.SetUint(uint64(n))
		} else {
			break
		}
		names = append(names, nameOf(stringer))
	}
	// The last two numbers show what String makes of those without a name, such as "Suit(255)".
	last := names[len(names)-1]
	unnamed := withoutDigits(last)
	formats := last != "" && withoutDigits(names[len(names)-2]) == unnamed
	seen, end := map[string]bool{"": true}, 0
	for i, name := range names {
		if formats && withoutDigits(name) == unnamed {
			names[i] = ""
		} else if !seen[name] {
			seen[name], end = true, i+1
		}
	}
	names = names[:end] // A String that ignores the upper bits repeats itself from here on.
	if end > 0 && counter.MatchString(names[end-1]) {
		names = names[:end-1]
	}
	uses := map[string]int{}
	for _, name := range names {
		uses[name]++
	}
	for i, name := range names {
		if uses[name] > 1 {
			names[i] = ""
		}
	}
	return names
}

// nameOf returns "" if String panics, as one does that indexes a list of names.
func nameOf(s fmt.Stringer) string {
	defer func() { _ = recover() }()
	return s.String()
}

func withoutDigits(s string) string {
	return strings.Join(strings.FieldsFunc(s, unicode.IsDigit), "")
}

// hashOfName returns the stored form of a name. That is a hash, because String may look up the name
// of a player, which a purge could not remove from the note.
func hashOfName(name string) string {
	if name == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(name))
	return base64.RawURLEncoding.EncodeToString(sum[:6])
}
