package core

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

// mergeEncoded does a three-way merge of encoded states. If mine and theirs changed a value in
// different ways, it returns c as the error, with the paths of those values in c.Where.
func mergeEncoded(c *savepoint.ConflictError, base, mine, theirs []byte) ([]byte, error) {
	var docs [3]any
	for i, b := range [][]byte{base, mine, theirs} {
		var err error
		if docs[i], err = codec.Document(b); err != nil {
			return nil, err
		}
	}
	m := merger{}
	merged := m.merge("", docs[0], docs[1], docs[2])
	if len(m.where) > 0 {
		c.Where = m.where
		return nil, c
	}
	return codec.Marshal(merged)
}

// merger merges documents and collects the paths of the values that it cannot merge.
type merger struct{ where []string }

// absentValue stands for the value of a key that is missing from a map.
type absentValue struct{}

func (m *merger) merge(path string, base, mine, theirs any) any {
	switch {
	case sameValue(mine, theirs) || sameValue(base, theirs):
		return mine
	case sameValue(base, mine):
		return theirs
	}
	// Interface values are merged field by field only if they have the same concrete type.
	name := codec.TypeNameOf(mine)
	if name != codec.TypeNameOf(theirs) {
		m.where = append(m.where, path)
		return mine
	}
	if name != codec.TypeNameOf(base) {
		base = absentValue{}
	}
	if a, b, c, ok := mapsOf[string](base, mine, theirs); ok {
		return mergeMaps(m, path, a, b, c)
	}
	if a, b, c, ok := mapsOf[int64](base, mine, theirs); ok {
		return mergeMaps(m, path, a, b, c)
	}
	m.where = append(m.where, path)
	return mine
}

func sameValue(a, b any) bool {
	_, aAbsent := a.(absentValue)
	_, bAbsent := b.(absentValue)
	if aAbsent || bAbsent {
		return aAbsent && bAbsent
	}
	return codec.Equal(a, b)
}

// mapsOf converts all three values to maps with keys of type K. ok reports whether both mine and
// theirs are such maps. If base is not, it counts as an empty map, because both sides have replaced
// it with a map.
func mapsOf[K cmp.Ordered](base, mine, theirs any) (a, b, c map[K]any, ok bool) {
	a, _ = mapOf[K](base)
	b, mineIsMap := mapOf[K](mine)
	c, theirsIsMap := mapOf[K](theirs)
	return a, b, c, mineIsMap && theirsIsMap
}

// mapOf returns v as a map with keys of type K, and reports whether it is one. An empty map matches
// every key type.
func mapOf[K cmp.Ordered](v any) (m map[K]any, ok bool) {
	switch v := v.(type) {
	case map[K]any:
		return v, true
	case map[string]any:
		return nil, len(v) == 0
	}
	return nil, false
}

func mergeMaps[K cmp.Ordered](m *merger, path string, base, mine, theirs map[K]any) map[K]any {
	keys := map[K]bool{}
	for _, side := range []map[K]any{base, mine, theirs} {
		for k := range side {
			keys[k] = true
		}
	}
	at := func(side map[K]any, k K) any {
		if v, there := side[k]; there {
			return v
		}
		return absentValue{}
	}
	out := map[K]any{}
	for _, k := range slices.Sorted(maps.Keys(keys)) {
		sub := fmt.Sprint(k)
		if path != "" {
			sub = path + "." + sub
		}
		v := m.merge(sub, at(base, k), at(mine, k), at(theirs, k))
		if _, gone := v.(absentValue); !gone {
			out[k] = v
		}
	}
	return out
}
