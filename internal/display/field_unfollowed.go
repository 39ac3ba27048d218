package display

import "slices"

// Unfollowed returns the path of the first pointer or shared map that Changes has met inside the
// selected value, and whose content it has not compared. It returns "" if there was none.
func (f *Field) Unfollowed() string { return f.unfollowed }

// firstUnfollowed returns the path of the first reference in v that leads out of it, or "". v is
// what is compared of the selected value, and keys is its path.
func (s *side) firstUnfollowed(selected place, keys []any, v any) string {
	inside := homes{} // the objects of v, which include those that withTargets has put into it
	inside.add(v, nil)
	home := texts(selected.stored)
	var search func(v any, steps []any) string
	search = func(v any, steps []any) string {
		if id, isRef := child(v, refKey).(int64); isRef {
			_, isInside := inside[id]
			to := texts(s.follow(place{v: v}).stored)
			if isInside || (len(to) >= len(home) && slices.Equal(to[:len(home)], home)) {
				return ""
			}
			return s.path(steps)
		}
		inner, _ := keysOf(v)
		list, _ := v.([]any)
		for i := range list {
			inner = append(inner, i)
		}
		for _, key := range inner {
			if path := search(child(v, key), append(steps, key)); path != "" {
				return path
			}
		}
		return ""
	}
	return search(v, slices.Clone(keys))
}
