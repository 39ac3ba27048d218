package carry

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// This file decides whether two texts differ only where one has a form of erased text. All other
// characters must be equal and in the same order, so `bob=ace zoe=two` cannot trade its cards.

// A cursor is an offset in the text without the redaction, and one in the text with it.
type cursor struct{ was, now int }

// aligns reports whether now is was with forms of erased text turned into forms of its replacement.
// If defaults is set, cleared text may also give way to a few words, such as "anonymous".
func (e *Effects) aligns(was, now string, defaults bool) bool {
	type run struct { // equal bytes, in which a form may begin
		from cursor
		len  int
	}
	var runs []run
	reached, tried := map[cursor]bool{}, map[cursor]bool{}
	for next := []cursor{{}}; ; {
		for _, c := range next {
			if reached[c] {
				continue
			}
			reached[c] = true
			n := 0
			for c.was+n < len(was) && c.now+n < len(now) && was[c.was+n] == now[c.now+n] {
				n++
			}
			if c.was+n == len(was) && c.now+n == len(now) {
				return true
			}
			runs = append(runs, run{c, n})
		}
		if len(runs) == 0 {
			return false
		}
		r := &runs[len(runs)-1]
		c := cursor{r.from.was + r.len, r.from.now + r.len}
		if r.len--; r.len < 0 {
			runs = runs[:len(runs)-1]
		}
		if next = nil; !tried[c] {
			tried[c], next = true, e.pastForms(was, now, c, defaults)
		}
	}
}

// pastForms returns the cursors behind each form that begins at c, the likeliest last.
func (e *Effects) pastForms(was, now string, c cursor, defaults bool) (ends []cursor) {
	for from, to := range e.erased {
		if n, m := c.was+1, c.now+1; n <= len(was) && m <= len(now) && was[c.was]-now[c.now] == byte(len(from)-len(to)) &&
			strings.HasPrefix(was[n:], from) && strings.HasPrefix(now[m:], to) && !inWord(rune(was[c.was]), 0) {
			ends = append(ends, cursor{n + len(from), m + len(to)}) // A binary encoding has the length first.
		}
		lost := formEnds(was, c.was, from)
		if len(lost) == 0 {
			continue
		}
		gained := []int{c.now}
		if to != "" {
			gained = formEnds(now, c.now, to)
		}
		for _, i := range lost {
			for _, j := range gained {
				ends = append(ends, cursor{i, j})
			}
		}
		if n := foldedPrefix(was[c.was:], from); defaults && to == "" && n > 0 {
			const longest = 32
			for j := c.now + 1; j <= min(len(now), c.now+longest); j++ {
				ends = append(ends, cursor{c.was + n, j})
			}
		}
	}
	slices.SortFunc(ends, func(a, b cursor) int { return a.was + a.now - b.was - b.now })
	return ends
}

// formEnds returns the offsets in text at which a form of name ends that begins at start. A form is
// the name in any case or encoding, or consists of beginnings of its words, as initials do.
func formEnds(text string, start int, name string) (ends []int) {
	for _, encode := range encodings {
		if n := foldedPrefix(text[start:], encode(name)); n > 0 {
			ends = append(ends, start+n)
		}
	}
	if !isBoundary(text, start) {
		return ends
	}
	words := strings.FieldsFunc(name, func(r rune) bool { return !inWord(r, 0) })
	// A form may begin and end with an escape, a period or the name's own punctuation.
	padded := func(i int) []int {
		all := []int{i}
		for n := separatorAt(text[i:]); n > 0; n = separatorAt(text[i:]) {
			if s := text[i : i+n]; s != "." && !strings.Contains(name, s) && (s[0] == '<' || utf8.RuneCountInString(s) == 1) {
				break
			}
			i += n
			all = append(all, i)
		}
		return all
	}
	seen := map[int]bool{}
	for begins := padded(start); len(begins) > 0; begins = begins[1:] {
		for _, word := range words {
			i := begins[0]
			for _, r := range word {
				n := foldedPrefix(text[i:], string(r))
				if n == 0 {
					break
				}
				if i += n; seen[i] {
					continue
				}
				seen[i] = true
				if isBoundary(text, i) {
					ends = append(ends, padded(i)...)
				}
				next := i
				for n := separatorAt(text[next:]); n > 0; n = separatorAt(text[next:]) {
					next += n
				}
				begins = append(begins, next)
			}
		}
	}
	return ends
}

// foldedPrefix returns the length of the beginning of text that is prefix in any case, or 0.
func foldedPrefix(text, prefix string) (n int) {
	for _, want := range prefix {
		r, size := utf8.DecodeRuneInString(text[n:])
		if size == 0 || unicode.ToLower(unicode.ToUpper(r)) != unicode.ToLower(unicode.ToUpper(want)) {
			return 0
		}
		n += size
	}
	return n
}

// isBoundary reports whether a word or a number may end before text[i]. Each capital may be a word.
func isBoundary(text string, i int) bool {
	before, _ := utf8.DecodeLastRuneInString(text[:i])
	after, _ := utf8.DecodeRuneInString(text[i:])
	inside := (unicode.IsLetter(before) && unicode.IsLower(after)) || (unicode.IsDigit(before) && unicode.IsDigit(after))
	return !inside
}

// separatorAt returns the length of the escape or punctuation with which text begins, or 0.
func separatorAt(text string) int {
	r, n := utf8.DecodeRuneInString(text)
	if inWord(r, n) {
		return 0
	}
	return max(n, len(escape.FindString(text)))
}
