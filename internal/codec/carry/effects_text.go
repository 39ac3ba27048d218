package carry

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/liap-tui/savepoint/internal/codec"
)

// isForm reports whether two encoded values are text that differs only in forms of the erased text.
func (j *judgment) isForm(was, now []byte) bool {
	if !bothAre(codec.String, was, now) && !bothAre(codec.Binary, was, now) {
		return false
	}
	if j.forms[[2]string{string(was), string(now)}] {
		return true
	}
	const short = 256
	is := j.madeOf(textOf(was), textOf(now))
	if is && len(was) <= short {
		j.forms[[2]string{string(was), string(now)}] = true
	}
	return is
}

// madeOf reports whether all that was has lost in becoming now is made of erased text, and all that
// it has gained is made of the replacements. That covers another case, initials, abbreviations and
// encodings. Text that is cleared may also give way to words that are new to the state, such as
// "anonymous".
func (j *judgment) madeOf(was, now string) bool {
	if to, ok := j.erased[was]; ok && to == now {
		return true
	}
	replaces := func(e *Effects) bool { return e.containsErased(was) && e.folded(was) == e.folded(now) }
	if slices.ContainsFunc(j.encoded, replaces) {
		return true
	}
	if j.aligns(was, now, false) || (j.aligns(was, now, true) && !j.gainsKnownWord(was, now)) {
		return !j.changesKept(was, now) && !j.hasMoved(was)
	}
	plainWas, wasEncoded := fromBase64(was)
	plainNow, isEncoded := fromBase64(now)
	const shortest = 4 // Many shorter words are valid base64.
	return wasEncoded && isEncoded && len(plainWas) >= shortest && j.madeOf(plainWas, plainNow)
}

// keptIn returns the kept text that text mentions, such as another player's name. It omits single
// letters, which may be initials, and the words of erased text and its replacements.
func (e *Effects) keptIn(text string) (found []string) {
	if e.Kept == nil || text == "" {
		return nil
	}
	for _, kept := range e.Kept() {
		mentioned := strings.Contains(text, kept) && utf8.RuneCountInString(kept) > 1 && Mentions(text, kept)
		if mentioned && !isWordOf(kept, maps.Keys(e.erased)) && !isWordOf(kept, maps.Values(e.erased)) {
			found = append(found, kept)
		}
	}
	return found
}

// changesKept reports whether was and now mention different kept text: "Dan" is not made of
// "Jordan" if Dan has joined too.
func (e *Effects) changesKept(was, now string) bool {
	return !slices.Equal(e.keptIn(was), e.keptIn(now))
}

// withoutKept returns text without its mentions of kept text.
func (e *Effects) withoutKept(text string) string {
	table := map[string]string{}
	for _, kept := range e.keptIn(text) {
		table[kept] = " "
	}
	return replaceMentions(text, table)
}

// hasMoved reports whether the state has text as often with the redaction as without it: a "K" that
// another player gets instead is a card, and not an initial.
func (j *judgment) hasMoved(text string) bool {
	n := count(decoded(j.before), text)
	return text != "" && n > 0 && count(decoded(j.after), text) >= n
}

// gainsKnownWord reports whether now has gained a word that the state has elsewhere, such as another
// player's name.
func (j *judgment) gainsKnownWord(was, now string) bool {
	if j.words == nil {
		j.words = wordsOf(Gained(nil, j.before)...)
	}
	had := wordsOf(was)
	for word, n := range wordsOf(now) {
		if n > had[word] && j.words[word] > 0 && !j.isField(word) && !isWordOf(word, maps.Values(j.erased)) {
			return true
		}
	}
	return false
}

// folded returns text in one case, with the erased text replaced even within words.
func (e *Effects) folded(text string) string {
	longestFirst := func(a, b string) int { return cmp.Or(len(b)-len(a), strings.Compare(a, b)) }
	text = fold(text)
	for _, from := range slices.SortedFunc(maps.Keys(e.erased), longestFirst) {
		text = strings.ReplaceAll(text, fold(from), fold(e.erased[from]))
	}
	return text
}

func fold(text string) string { return strings.ToLower(strings.ToUpper(text)) }

// containsErased reports whether text contains erased text in any case.
func (e *Effects) containsErased(text string) bool {
	text = fold(text)
	for from := range e.erased {
		if strings.Contains(text, fold(from)) {
			return true
		}
	}
	return false
}

// hasErased reports whether an encoded value has a string with erased text, or with a word of it.
func (e *Effects) hasErased(v []byte) bool {
	return slices.ContainsFunc(Gained(nil, v), func(text string) bool {
		return e.containsErased(text) || isWordOf(text, maps.Keys(e.erased))
	})
}

// isWordOf reports whether one of texts mentions word in any case.
func isWordOf(word string, texts iter.Seq[string]) bool {
	for text := range texts {
		if Mentions(fold(text), fold(word)) {
			return true
		}
	}
	return false
}
