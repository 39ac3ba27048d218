package display

import (
	"cmp"
	"slices"
)

// Abridge selects n changes, and keeps their order. The fields take turns, so that a long change
// hides no other. Each field gets at least one change, even if that makes more than n.
func Abridge(changes []Change, n int) []Change {
	if len(changes) <= n {
		return changes
	}
	order := make([]int, len(changes))
	for i := range order {
		order[i] = i
	}
	takeTurns := func(group func(*Change) string) (groups int) {
		turn, seen := make([]int, len(changes)), map[string]int{}
		for _, i := range order {
			name := group(&changes[i])
			turn[i] = seen[name]
			seen[name]++
		}
		slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(turn[a], turn[b]) })
		return len(seen)
	}
	takeTurns(func(c *Change) string { return c.owner }) // One player's hand must not hide another's.
	fields := takeTurns(func(c *Change) string { return c.field })
	order = order[:max(n, fields)]
	slices.Sort(order)
	selected := make([]Change, len(order))
	for at, i := range order {
		selected[at] = changes[i]
	}
	return selected
}

// groups returns the field and the owner of a [Change].
func (s schema) groups(steps []any) (field, owner string) {
	ownerEnd := 0
	for i, step := range steps {
		name, ok := step.(string)
		if ok {
			ownerEnd = i + 1
		}
		if ok && (s.fields[name] || len(s.fields) == 0) {
			field += "." + name
		}
	}
	return field, s.path(steps[:ownerEnd])
}
