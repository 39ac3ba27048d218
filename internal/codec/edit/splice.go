package edit

import (
	"cmp"
	"errors"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec"
)

// A splice puts a value in a place, or removes the place if the value is nil.
type splice struct {
	place
	value []byte
}

// with returns a copy of the document with the splices, whose places must not overlap.
func (d document) with(splices ...splice) ([]byte, error) {
	type replacement struct {
		from, to, parent int
		b                []byte
	}
	var all []replacement
	grown := map[int]int{} // by container
	for _, s := range splices {
		r := replacement{s.start, s.end, s.parent, s.value}
		switch class := d.class(s.parent); {
		case class == codec.Binary:
			b, ok := decode(s.value).(int64)
			if !ok || b < 0 || b > 255 {
				return nil, errors.New("a byte must be an integer from 0 to 255")
			}
			r.b = []byte{byte(b)}
		case s.start == s.end:
			r.b = slices.Concat(s.key, s.value)
			grown[s.parent]++
		case s.value == nil:
			if n, _ := d.header(s.parent); class == codec.Array && s.index != n+grown[s.parent]-1 {
				return nil, errors.New("only the last element can be removed, because the others would move: set the entire list")
			}
			r.from = s.entry
			grown[s.parent]--
		}
		all = append(all, r)
	}
	for i, by := range grown {
		n, first := d.header(i)
		header := codec.AppendMap(nil, n+by)
		if d.class(i) == codec.Array {
			header = codec.AppendArray(nil, n+by)
		}
		all = append(all, replacement{i, first, i, header})
	}
	// Containers that end together get their new values innermost first.
	slices.SortStableFunc(all, func(a, b replacement) int {
		return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(a.to, b.to), cmp.Compare(b.parent, a.parent))
	})
	out, at := make([]byte, 0, len(d.b)), 0
	for _, r := range all {
		out, at = append(append(out, d.b[at:r.from]...), r.b...), r.to
	}
	return append(out, d.b[at:]...), nil
}
