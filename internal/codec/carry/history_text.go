package carry

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"
)

// staying returns the text that the log still has.
func (h *History) staying() map[string]bool {
	if h.stays == nil && h.Staying != nil {
		h.stays = map[string]bool{}
		h.Staying(func(payload []byte, more ...string) {
			for _, text := range append(sorted(stringsOf(decoded(payload))), more...) {
				add(&h.stays, text)
			}
		})
	}
	return h.stays
}

// Next advances to a record with the given payload, which is zero if the record is not edited.
func (h *History) Next(payload Pair) {
	h.fresh = nil
	h.opaque = false
	if payload.Before == nil || payload.After == nil {
		return
	}
	c := change{decoded(payload.Before), decoded(payload.After)}
	kept := stringsOf(c.after)
	for _, text := range sorted(stringsOf(c.before)) {
		if !kept[text] && !h.isField(text) {
			h.remove(text, "")
		}
	}
	h.differences(&c, nil, func(_ path, from, to string) { h.remove(from, to) }, func(path) { h.opaque = true })
}

// LoseMeta notes that the record has lost some metadata, such as its actor. If the previous state
// has that text, it comes from elsewhere: a player keeps the seat when a move loses its actor.
func (h *History) LoseMeta(from, to string, previous []byte) {
	if _, known := h.removed[from]; !known && from != to && count(decoded(previous), from) == 0 {
		h.remove(from, to)
	}
}

func (h *History) remove(from, to string) {
	if from != "" {
		h.removed[from] = to
		h.fresh = append(h.fresh, from)
	}
}

// noteDecided notes the removed text that the application has taken out of a state. What it leaves
// of that text, there or later, is not the player's.
func (h *History) noteDecided(played, edited any) {
	for text := range h.removed {
		if count(edited, text) < count(played, text) {
			add(&h.decided, text)
		}
	}
}

// count returns how many strings and keys in v equal text.
func count(v any, text string) (n int) {
	if own, ok := v.(string); ok && own == text {
		return 1
	}
	eachEntry(v, func(key string, value any) {
		if key == text {
			n++
		}
		n += count(value, text)
	})
	return n
}

// OnlyReplaces reports whether p differs in nothing but the mentions of removed text, and strings
// that were replaced in the same way before.
func (h *History) OnlyReplaces(p Pair) bool {
	if _, ok := h.newSwaps(p); ok {
		return true
	}
	w := walk{History: h}
	return equal(w.replaceAll(decoded(p.Before), nil), decoded(p.After))
}

// replaceAll returns v with each mention of removed text replaced.
func (w *walk) replaceAll(v any, field path) any {
	switch v := v.(type) {
	case string:
		return w.replace(v)
	case []byte: // Its format may depend on the length of the text.
		w.searchBytes(v, field)
	case map[string]any:
		isStruct := w.isStruct(v)
		result := map[string]any{}
		for _, key := range sorted(v) {
			renamed := key
			if !isStruct {
				renamed = w.replace(key)
			}
			result[renamed] = w.replaceAll(v[key], field.with(key))
		}
		if len(result) < len(v) {
			w.doubt(field, ErrCollides)
		}
		return result
	}
	return mapValues(v, func(v any) any { return w.replaceAll(v, field) })
}

// replace replaces each mention of removed text, except within an earlier replacement.
func (h *History) replace(text string) string {
	table := map[string]string{}
	for from, to := range h.removed {
		if strings.Contains(text, from) {
			table[from] = to
			table[to] = cmp.Or(table[to], to)
		}
	}
	return replaceMentions(text, table)
}

// withoutStaying returns text without its mentions of what the log still has.
func (h *History) withoutStaying(text string) string {
	table := map[string]string{}
	for name := range h.staying() {
		if strings.Contains(text, name) {
			table[name] = " "
		}
	}
	return replaceMentions(text, table)
}

// replaceMentions replaces the keys of table that text [Mentions], and prefers the longer ones.
func replaceMentions(text string, table map[string]string) string {
	delete(table, "")
	if len(table) == 0 {
		return text
	}
	names := slices.SortedFunc(maps.Keys(table), func(a, b string) int { return len(b) - len(a) })
	var result strings.Builder
	for at := 0; at < len(text); {
		i := slices.IndexFunc(names, func(name string) bool {
			rest, ok := strings.CutPrefix(text[at:], name)
			return ok && !inWord(utf8.DecodeLastRuneInString(text[:at])) && !inWord(utf8.DecodeRuneInString(rest))
		})
		if i < 0 {
			result.WriteByte(text[at])
			at++
			continue
		}
		result.WriteString(table[names[i]])
		at += len(names[i])
	}
	return result.String()
}

// sameMentions reports whether a and b have each removed text equally often.
func (h *History) sameMentions(a, b string) bool {
	for text := range h.removed {
		if strings.Count(a, text) != strings.Count(b, text) {
			return false
		}
	}
	return true
}

// search fails the walk if text, whose origin is unknown, may contain removed text.
func (w *walk) search(text string, field path) {
	if w.Everywhere {
		text = w.replace(text)
	}
	if _, removed := w.removed[text]; w.staying()[text] && !removed {
		return
	}
	rest := w.withoutStaying(text)
	for _, from := range sorted(w.removed) {
		switch to := w.removed[from]; {
		case w.decided[from]:
		case Mentions(text, from) && !Mentions(to, from):
			w.doubt(field, ErrMentioned)
		case hasFormOf(rest, from, to):
			w.doubt(field, errResembles)
		}
	}
	for swap := range w.swaps { // They include what today's rules derive, such as initials.
		if !w.trusts && Mentions(rest, swap[1]) {
			w.doubt(field, errResembles)
		}
	}
}

// searchBytes fails the walk if b, in which words need not be delimited, contains removed text.
func (w *walk) searchBytes(b []byte, field path) {
	for from := range w.removed {
		if !w.decided[from] && bytes.Contains(b, []byte(from)) {
			w.doubt(field, errResembles)
		}
	}
}

// hasFormOf reports whether text resembles a word that from has lost in becoming to.
func hasFormOf(text, from, to string) bool {
	words, lost, left := wordsOf(text), wordsOf(from), wordsOf(to)
	for gone := range lost {
		counter := len(lost) > 1 && len(gone) < 3 && strings.Trim(gone, "0123456789") == "" // as in "Bot 1"
		for word := range words {
			if !counter && left[gone]+left[word] == 0 && resembles(word, gone) {
				return true
			}
		}
	}
	return false
}
