package display

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/liap-tui/savepoint/internal/text/fieldpath"
)

// Matches reports whether a search takes s for the given key. It ignores case unless s is quoted.
func Matches(s fieldpath.Step, key string) bool {
	if s.Quoted {
		return s.Name == key || s.Name == string([]rune(key)) // JSON has U+FFFD for invalid bytes.
	}
	return strings.EqualFold(s.Name, key) || strings.EqualFold(s.Name, withoutNumber(key))
}

// withoutNumber returns "rank" for "rank#1", which is how a protobuf field is stored.
// It returns any other text unchanged.
func withoutNumber(text string) string {
	if name, number, ok := strings.Cut(text, "#"); ok {
		if _, err := strconv.ParseInt(number, 10, 32); err == nil {
			return name
		}
	}
	return text
}

// A span is a range of elements, including the last.
type span struct{ first, last int }

func (s span) String() string { return fmt.Sprintf("%d–%d", s.first, s.last) }

func isSpan(key any) bool {
	_, ok := key.(span)
	return ok
}

// parseSpan parses 3–7, as the inspector prints it, or 3-7, which is easier to type.
func parseSpan(text string) (span, bool) {
	a, b, _ := strings.Cut(strings.Replace(text, "–", "-", 1), "-")
	first, errA := strconv.Atoi(a)
	last, errB := strconv.Atoi(b)
	return span{first, last}, errA == nil && errB == nil && first <= last
}
