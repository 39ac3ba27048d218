package carry

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// reworded replaces the names in a stored message that the redaction has replaced in before, its
// wording under the current rules. It leaves a name that may stand for something else: one that
// occurs twice, that the redacted document still mentions, or that may be a number.
func (m *merger) reworded(stored, before string) string {
	longestFirst := func(a, b string) int { return cmp.Or(len(b)-len(a), strings.Compare(a, b)) }
	result := stored
	for _, name := range slices.SortedFunc(maps.Keys(m.replaced), longestFirst) {
		once := Mentions(before, name) && Mentions(stored, name) && strings.Count(stored, name) == 1
		if once && strings.ContainsFunc(name, unicode.IsLetter) && !m.keepsMention(name) {
			result = strings.Replace(result, name, m.replaced[name], 1)
		}
	}
	return result
}

// removedWords returns the words of the removed strings that their replacements lack.
func (c *Changes) removedWords() []string {
	removed := map[string]bool{}
	for text := range c.removed {
		left := wordsOf(c.replaced[text])
		for word := range wordsOf(text) {
			if left[word] == 0 {
				removed[word] = true
			}
		}
	}
	return sorted(removed)
}

// hasTrace reports whether result has a word that resembles a removed one, and that after does not
// have in the same place. A word that was itself removed counts wherever before and after differ.
// Entire strings that the redaction has kept are no traces.
func (m *merger) hasTrace(result, before, after any, removed []string) bool {
	if equal(result, after) {
		return false
	}
	have := entries(result)
	was := entries(before)
	now := entries(after)
	_, isList := result.([]any)
	if have != nil && (!isList || len(have) == len(now)) {
		for key, v := range have {
			if _, known := now[key]; !known && m.hasTrace(key, nil, nil, removed) {
				return true
			}
			if m.hasTrace(v, was[key], now[key], removed) {
				return true
			}
		}
		return false
	}
	explained, changed := wordsOf(sorted(stringsOf(after))...), !equal(before, after)
	for word, n := range wordsOf(m.lacking(result)...) {
		if changed && slices.Contains(removed, word) {
			return true
		}
		if n > explained[word] && slices.ContainsFunc(removed, func(gone string) bool { return resembles(word, gone) }) {
			return true
		}
	}
	return false
}

// resembles reports whether word contains gone, or is its beginning.
func resembles(word, gone string) bool {
	const shortest = 3 // bytes; anything shorter is a part of too many words
	if min(len(word), len(gone)) < shortest {
		return word == gone
	}
	if first, n := utf8.DecodeRuneInString(gone); unicode.Is(unicode.Lo, first) {
		// In Chinese or Japanese, no space shows where a shortened name ends.
		_, second := utf8.DecodeRuneInString(gone[n:])
		gone = gone[:n+second]
	}
	return strings.Contains(word, gone) || strings.HasPrefix(gone, word)
}

// wordsOf counts the words and numbers in texts, in lower case.
func wordsOf(texts ...string) map[string]int {
	counts := map[string]int{}
	for _, text := range texts {
		folded := strings.ToLower(strings.ToUpper(text)) // Some capitals have two lower-case forms.
		for word := range strings.FieldsFuncSeq(folded, func(r rune) bool { return !inWord(r, 0) }) {
			counts[word]++
		}
	}
	return counts
}
