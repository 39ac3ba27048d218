package carry

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"
)

// reworded changes a stored message in the way that before, its wording under the current rules, was
// changed into after. It replaces only the removed words, so the message keeps its own numbers.
func (m *merger) reworded(stored, before, after string) string {
	longestFirst := func(a, b string) int { return cmp.Or(len(b)-len(a), strings.Compare(a, b)) }
	for _, gone := range slices.SortedFunc(maps.Keys(m.replaced), longestFirst) {
		if changed := replaceWords(before, gone, m.replaced[gone]); gone != before && changed != before && !Mentions(after, gone) {
			stored, before = replaceWords(stored, gone, m.replaced[gone]), changed
		}
	}
	gone, text := differingWords(before, after) // Apply may have shortened the text, for example.
	if strings.EqualFold(gone, text) {
		return stored
	}
	return replaceWords(stored, gone, text)
}

// differingWords returns a and b without the words with which both begin or end.
func differingWords(a, b string) (string, string) {
	start, end := 0, 0
	for i := 0; i <= min(len(a), len(b)) && (i == 0 || a[i-1] == b[i-1]); i++ {
		if isBoundary(a, i) && isBoundary(b, i) {
			start = i
		}
	}
	a, b = a[start:], b[start:]
	for n := 0; n <= min(len(a), len(b)) && (n == 0 || a[len(a)-n] == b[len(b)-n]); n++ {
		if isBoundary(a, len(a)-n) && isBoundary(b, len(b)-n) {
			end = n
		}
	}
	return a[:len(a)-end], b[:len(b)-end]
}

// replaceWords replaces old in text, in upper or lower case, except as part of a longer word or number.
func replaceWords(text, old, with string) string {
	var result strings.Builder
	for at := 0; at < len(text); {
		end := at + len(old)
		if old != "" && end <= len(text) && strings.EqualFold(text[at:end], old) && isBoundary(text, at) && isBoundary(text, end) {
			result.WriteString(with)
			at = end
		} else {
			result.WriteByte(text[at])
			at++
		}
	}
	return result.String()
}

// isBoundary reports whether the index at is outside of the words and numbers in text.
func isBoundary(text string, at int) bool {
	if at < len(text) && !utf8.RuneStart(text[at]) {
		return false
	}
	return !inWord(utf8.DecodeLastRuneInString(text[:at])) || !inWord(utf8.DecodeRuneInString(text[at:]))
}
