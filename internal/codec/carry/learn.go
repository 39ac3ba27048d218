package carry

import (
	"bytes"
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/codec/patch"
)

// LearnState is like Learn for two valid documents of package keep. It is fast if the same change
// was learned from another state, as it usually is in the history of a game.
func (c *Changes) LearnState(before, after []byte) error {
	lost := lostStrings(before, after)
	if len(lost) == 0 {
		return nil
	}
	key := patch.Diff(before, after)
	for _, text := range lost {
		key = codec.AppendString(key, text)
	}
	if c.learned[string(key)] {
		return nil
	}
	m, err := c.compare(before, after)
	if err != nil {
		return err
	}
	if c.learned == nil {
		c.learned = map[string]bool{}
	}
	c.learned[string(key)] = true
	c.noteNames("", m.before)
	return nil
}

// Loses reports whether the valid document before has a string or a key that after lacks.
func Loses(before, after []byte) bool { return len(lostStrings(before, after)) > 0 }

// lostStrings returns the strings, keys and binary values of before that after lacks, in order. It
// does not decode the documents.
func lostStrings(before, after []byte) []string {
	lost := map[string]bool{}
	was := stringReader{b: before, i: firstDifference(before, after)}
	now := stringReader{b: after, i: was.i}
	for !bytes.Equal(before[was.i:], after[now.i:]) {
		text := was.next()
		if text == nil {
			break
		}
		if !bytes.Equal(text, now.next()) && len(text) > 0 && !lost[string(text)] {
			lost[string(text)] = true
		}
	}
	const few = 8 // For so many, a search is faster than reading after.
	if all := slices.Sorted(maps.Keys(lost)); len(all) <= few && !slices.ContainsFunc(all, func(text string) bool { return bytes.Contains(after, []byte(text)) }) {
		return all
	}
	now = stringReader{b: after}
	for text := now.next(); text != nil && len(lost) > 0; text = now.next() {
		if lost[string(text)] {
			delete(lost, string(text))
		}
	}
	return slices.Sorted(maps.Keys(lost))
}

// firstDifference returns the offset of the innermost value at which two valid documents differ.
func firstDifference(a, b []byte) (i int) {
	same := func(end int) bool { return end <= len(b) && bytes.Equal(a[i:end], b[i:end]) }
	for i < len(a) {
		if i > 0 { // The documents as a whole are known to differ, as a rule.
			if end := codec.Skip(a, i, 1); same(end) {
				i = end
				continue
			}
		}
		_, body, ok := codec.ReadMap(a, i)
		if !ok {
			_, body, ok = codec.ReadArray(a, i)
		}
		if !ok || !same(body) {
			break
		}
		i = body
	}
	return i
}

// A stringReader reads the strings, keys and binary values of a valid document.
type stringReader struct {
	b []byte
	i int
}

// next returns nil at the end.
func (r *stringReader) next() (text []byte) {
	for text == nil {
		if r.i >= len(r.b) {
			return nil
		}
		switch codec.ClassOf(r.b[r.i]) {
		case codec.Map:
			_, r.i, _ = codec.ReadMap(r.b, r.i)
		case codec.Array:
			_, r.i, _ = codec.ReadArray(r.b, r.i)
		case codec.String:
			text, r.i, _ = codec.ReadString(r.b, r.i)
		case codec.Binary:
			text, r.i, _ = codec.ReadBytes(r.b, r.i)
		default:
			r.i = codec.Skip(r.b, r.i, 1)
		}
	}
	return text
}
