package display

// A pair is an element of a list before and after a change. Either may be absent{}.
type pair struct {
	index    int
	old, now any
}

// sharedStart returns the number of leading elements that a and b hold in the same memory.
func sharedStart(a, b []any) int {
	if n := min(len(a), len(b)); n > 0 && &a[0] == &b[0] {
		return n
	}
	return 0
}

// pairs returns the elements that differ between two lists. They are paired by position, unless
// insertions and removals describe the change in fewer steps, or in as many if the length changed.
func (c *comparer) pairs(a, b []any) []pair {
	start := sharedStart(a, b)
	byPosition := appendPairs(nil, a[start:], b[start:], start, start)
	if len(byPosition) < 2 || (len(a) == len(b) && 2*len(byPosition) <= len(a)) { // as on a board
		return byPosition
	}
	var aligned []pair
	for i, j := start, start; i < len(a) || j < len(b); {
		p, q := c.untilMatch(a[i:], b[j:])
		aligned = appendPairs(aligned, a[i:i+p], b[j:j+q], i, j)
		i, j = i+p, j+q
		if len(aligned) > len(byPosition) || (len(aligned) == len(byPosition) && len(a) == len(b)) {
			return byPosition
		}
	}
	return aligned
}

// untilMatch returns how many elements of each list to pair next.
func (c *comparer) untilMatch(a, b []any) (p, q int) {
	const lookahead = 8
	matches := func(p, q int) bool {
		if p >= len(a) || q >= len(b) {
			return false
		}
		_, ok := c.sameObject(a[p], b[q])
		return ok || same(a[p], b[q])
	}
	if !matches(0, 0) {
		for n := 1; n <= lookahead; n++ {
			for p := range n + 1 {
				if matches(p, n-p) {
					return p, n - p
				}
			}
		}
		p, q = max(0, len(a)-len(b)), max(0, len(b)-len(a))
		if matches(p, q) {
			return p, q
		}
	}
	return min(1, len(a)), min(1, len(b))
}

// appendPairs pairs a and b by position. They start at the indexes i and j of their lists.
func appendPairs(pairs []pair, a, b []any, i, j int) []pair {
	for n := range max(len(a), len(b)) {
		switch {
		case n >= len(b):
			pairs = append(pairs, pair{i + n, a[n], absent{}})
		case n >= len(a):
			pairs = append(pairs, pair{j + n, absent{}, b[n]})
		case !same(a[n], b[n]):
			pairs = append(pairs, pair{j + n, a[n], b[n]})
		}
	}
	return pairs
}

// isShort reports whether list contains only scalars, and fits in half a line.
func (s *side) isShort(list []any) bool {
	const width = 40
	if len(list) > width {
		return false
	}
	for _, e := range list {
		_, isList := e.([]any)
		if _, isMap := keysOf(e); isList || isMap {
			return false
		}
	}
	return len(s.format(list)) <= width
}
