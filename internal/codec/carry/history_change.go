package carry

import "reflect"

// A change is a value without and with the redaction. A nil *change is an unknown one.
type change struct{ before, after any }

// explains reports whether c shows what becomes of v.
func (c *change) explains(v any) bool { return c != nil && equal(v, c.before) && !varies(c.after) }

// unsteady stands for a value that differs between runs of the same Apply.
const unsteady = "\x00unsteady"

func varies(v any) bool { return count(v, unsteady) > 0 }

// steadyPart returns the change on which all runs agree.
func steadyPart(runs []Pair) *change {
	if len(runs) == 0 {
		return nil
	}
	c := change{decoded(runs[0].Before), decoded(runs[0].After)}
	for _, run := range runs[1:] {
		c.before = common(c.before, decoded(run.Before))
		c.after = common(c.after, decoded(run.After))
	}
	return &c
}

// common marks the parts of a that differ in b as unsteady, and returns it.
func common(a, b any) any {
	if equal(a, b) {
		return a
	}
	parts, others := entries(a), entries(b)
	if len(parts) == 0 || len(parts) != len(others) {
		return unsteady
	}
	for key, v := range parts {
		other, ok := others[key]
		if !ok {
			return unsteady
		}
		v = common(v, other)
		if list, ok := a.([]any); ok {
			list[key.(int)] = v
		} else {
			reflect.ValueOf(a).SetMapIndex(reflect.ValueOf(key), reflect.ValueOf(&v).Elem())
		}
	}
	return a
}

// element returns entries(v)[key].
func element(v, key any) (any, bool) {
	switch v := v.(type) {
	case []any:
		if i, ok := key.(int); ok && i < len(v) {
			return v[i], true
		}
	case map[string]any:
		return lookUp(v, key)
	case map[int64]any:
		return lookUp(v, key)
	case map[uint64]any:
		return lookUp(v, key)
	}
	return nil, false
}

func lookUp[K comparable](m map[K]any, key any) (any, bool) {
	typed, fits := key.(K)
	v, ok := m[typed]
	return v, fits && ok
}

// part returns the change of one element of a list or a map.
func (h *History) part(c *change, key any) *change {
	renamed, ok := h.keyAfter(c, key)
	if !ok {
		return nil
	}
	before, _ := element(c.before, key)
	after, _ := element(c.after, renamed)
	return &change{before, after}
}

// keyAfter returns the key in c.after of an element of c.before, if that is known.
func (h *History) keyAfter(c *change, key any) (renamed any, ok bool) {
	if c == nil {
		return nil, false
	}
	if _, had := element(c.before, key); !had {
		return nil, false
	}
	if was, isList := c.before.([]any); isList {
		now, _ := c.after.([]any)
		return key, len(was) == len(now)
	}
	if _, has := element(c.after, key); has {
		return key, true
	}
	was, _ := c.before.(map[string]any)
	now, isMap := c.after.(map[string]any)
	if was == nil || !isMap {
		return nil, false
	}
	if h.isStruct(was) && h.isStruct(now) { // The field is omitted when it is empty.
		return key, true
	}
	var added []string
	for name := range now {
		if _, had := was[name]; had {
			continue
		}
		if name == h.replace(key.(string)) {
			return name, true
		}
		added = append(added, name)
	}
	if len(added) == 1 && len(was) == len(now) {
		return added[0], true
	}
	return nil, false
}

// isStruct reports whether v is a map in which each key names a field.
func (h *History) isStruct(v any) bool {
	fields, ok := v.(map[string]any)
	for key := range fields {
		if !reserved(key) && !h.isField(key) {
			return false
		}
	}
	return ok
}

// differences calls swapped for each string or key that c replaces, and other for all else that it
// changes.
func (h *History) differences(c *change, field path, swapped func(field path, from, to string), other func(path)) {
	from, _ := c.before.(string)
	to, isText := c.after.(string)
	if from == unsteady || to == unsteady || equal(c.before, c.after) {
		return
	}
	if from != "" && (isText || c.after == nil) {
		swapped(field, from, to)
		return
	}
	was, added := entries(c.before), entries(c.after)
	for _, key := range sortedKeys(was) {
		renamed, ok := h.keyAfter(c, key)
		if !ok {
			other(field)
			continue
		}
		if renamed != key {
			swapped(field, key.(string), renamed.(string))
		}
		delete(added, renamed)
		h.differences(h.part(c, key), field.with(key), swapped, other)
	}
	if len(was) == 0 || len(added) > 0 {
		other(field)
	}
}

// learn notes how the redaction changes the fields of a state.
func (w *walk) learn(c *change) {
	if c == nil {
		return
	}
	kept := stringsOf(c.after)
	depends := func(field path) { w.dependent[field.id()] = true }
	w.differences(c, nil, func(field path, from, to string) {
		if _, removed := w.removed[from]; !kept[from] {
			w.swaps[[2]string{field.id(), from}] = to
		} else if !removed { // It has moved, as in a list that is sorted by name.
			depends(field)
		}
	}, depends)
}
