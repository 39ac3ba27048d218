package patch

import (
	"maps"
	"slices"
)

// ApplyDecoded is like Apply for results of codec.Document. It visits only what the patch edits,
// and the result shares the rest with doc. Like append, it may use the spare capacity of doc's
// lists, so a document must be patched only once. If ok is false, the patch does not fit.
func ApplyDecoded(doc, edit any) (result any, ok bool) {
	switch edit := edit.(type) {
	case map[string]any:
		if len(edit) == 0 {
			return doc, true
		}
		if v, ok := edit[opSet]; ok {
			return v, true
		}
		if operand, _ := edit[opWrap].([]any); len(operand) > 0 {
			v, ok := applyOptional(doc, operand[1:])
			return map[string]any{IDKey: operand[0], ValueKey: v}, ok
		}
		if operand, ok := edit[opUnwrap].([]any); ok {
			wrapper, _ := doc.(map[string]any)
			v, wrapped := wrapper[ValueKey]
			v, ok = applyOptional(v, operand)
			return v, ok && wrapped
		}
		return editEntries(doc, edit)
	case map[uint64]any:
		return editEntries(doc, edit)
	case map[int64]any:
		switch doc := doc.(type) {
		case []any:
			return editElements(doc, edit)
		case []byte:
			return editElements(slices.Clip(doc), edit)
		case string:
			b, ok := editElements([]byte(doc), edit)
			return string(b), ok
		}
		return editEntries(doc, edit)
	}
	return edit, true
}

func applyOptional(doc any, edit []any) (any, bool) {
	if len(edit) == 0 {
		return doc, true
	}
	return ApplyDecoded(doc, edit[0])
}

func editEntries[K comparable](doc any, edits map[K]any) (any, bool) {
	old, ok := doc.(map[K]any)
	if empty, isMap := doc.(map[string]any); !ok && (!isMap || len(empty) > 0) {
		return nil, false
	}
	out := make(map[K]any, len(old))
	maps.Copy(out, old)
	for key, edit := range edits {
		if op, _ := edit.(map[string]any); op[opDelete] != nil {
			delete(out, key)
		} else if out[key], ok = ApplyDecoded(old[key], edit); !ok {
			return nil, false
		}
	}
	return out, true
}

func editElements[E any](old []E, edits map[int64]any) ([]E, bool) {
	out := []E{}
	done := int64(0)
	n := int64(len(old))
	for _, i := range slices.Sorted(maps.Keys(edits)) {
		op, _ := edits[i].(map[string]any)
		insert := op[opInsert]
		remove, isSplice := op[opRemove].(int64)
		if s, ok := insert.(string); ok {
			insert = []byte(s)
		} else if insert == nil && !isSplice && i >= 0 && i < n {
			v, ok := ApplyDecoded(old[i], edits[i])
			if !ok {
				return nil, false
			}
			insert, remove = []any{v}, 1
		}
		added, ok := insert.([]E)
		if (!ok && (insert != nil || !isSplice)) || i < done || remove < 0 || remove > n-i {
			return nil, false
		}
		if i == n && len(edits) == 1 {
			return append(old, added...), true
		}
		out, done = append(append(out, old[done:i]...), added...), i+remove
	}
	return append(out, old[done:]...), true
}
