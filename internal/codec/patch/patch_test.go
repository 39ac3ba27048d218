package patch

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/stretchr/testify/require"
)

type (
	object  = map[string]any
	indexed = map[int64]any
	list    = []any
)

func encode(t testing.TB, v any) []byte {
	t.Helper()
	b, err := codec.Marshal(v)
	require.NoError(t, err)
	return b
}

// diff returns the patch from a to b, after checking that it produces b.
func diff(t testing.TB, a, b any) []byte {
	t.Helper()
	from, to := encode(t, a), encode(t, b)
	p := Diff(from, to)
	if bytes.Equal(from, to) {
		require.Nil(t, p)
		return nil
	}
	got, err := Apply(from, p)
	require.NoError(t, err)
	require.True(t, bytes.Equal(to, got), "from %v\nto %v\npatch %x", a, b, p)
	p, outline := DiffOutlined(from, to, nil)
	decoded, ok := ApplyDecoded(decode(t, from), decode(t, p))
	require.True(t, ok)
	require.Empty(t, codec.Diff(decode(t, got), decoded, 1))
	got, err = outline.Apply(from, p)
	require.NoError(t, err)
	require.True(t, bytes.Equal(to, got), "with an outline: from %v\nto %v\npatch %x", a, b, p)
	return p
}

func decode(t testing.TB, b []byte) any {
	doc, err := codec.Document(b)
	require.NoError(t, err)
	return doc
}

func numbers(from, to int) (l list) {
	for i := from; i < to; i++ {
		l = append(l, i)
	}
	return l
}

func TestDiff_Edits(t *testing.T) {
	text := strings.Repeat("é", 40)
	for name, c := range map[string]struct{ a, b, want any }{
		"field":       {object{"a": 1, "b": 2}, object{"a": 1, "b": 3}, object{"b": 3}},
		"new entry":   {object{"a": 1}, object{"a": 1, "b": object{"c": 1}}, object{"b": object{"$set": object{"c": 1}}}},
		"deletion":    {object{"a": 1, "b": text}, object{"b": text}, object{"a": object{"$delete": true}}},
		"large key":   {map[uint64]any{1: 1, math.MaxUint64: 1}, map[uint64]any{1: 1, math.MaxUint64: 2}, map[uint64]any{math.MaxUint64: 2}},
		"element":     {list{1, 2, 3}, list{1, 5, 3}, indexed{1: 5}},
		"append":      {numbers(0, 30), numbers(0, 31), indexed{30: object{"$insert": list{30}}}},
		"queue":       {numbers(0, 99), numbers(1, 100), indexed{0: object{"$remove": 1}, 99: object{"$insert": list{99}}}},
		"string":      {text + "é", text + "ü", indexed{80: object{"$insert": "ü", "$remove": 2}}},
		"wrapping":    {numbers(0, 30), object{"$id": 7, "$value": numbers(0, 30)}, object{"$wrap": list{7}}},
		"unwrapping":  {object{"$id": 7, "$value": list{1, 2}}, list{1, 3}, object{"$unwrap": list{indexed{1: 3}}}},
		"other class": {object{"a": list{1}}, object{"a": "x"}, object{"a": "x"}},
		"other keys":  {object{"a": 1}, indexed{1: 1}, object{"$set": indexed{1: 1}}},
	} {
		t.Run(name, func(t *testing.T) { require.Equal(t, encode(t, c.want), diff(t, c.a, c.b)) })
	}
}

// A small change produces a small patch, wherever it is in a large array.
func TestDiff_StaysSmall(t *testing.T) {
	const n = 5000
	elements := map[string]func(int) any{
		"numbers": func(i int) any { return i },
		"zeros":   func(i int) any { return min(i%700, 1) - 1 },
		"structs": func(i int) any { return object{"armor": "the same for all of the units", "id": i} },
	}
	for name, element := range elements {
		var old list
		for i := range n {
			old = append(old, element(i))
		}
		for _, at := range []int{0, 1, 699, 2500, n - 101} {
			for change, apply := range map[string]func(list) list{
				"set":         func(l list) list { l[at] = "x"; return l },
				"insert":      func(l list) list { return slices.Insert(l, at, "x") },
				"remove":      func(l list) list { return slices.Delete(l, at, at+1) },
				"remove many": func(l list) list { return slices.Delete(l, at, at+100) },
				"rotate":      func(l list) list { return append(slices.Delete(l, at, at+1), "x") },
				"window":      func(l list) list { return append(slices.Delete(l, at, at+9), numbers(1, 10)...) },
				"neighbor":    func(l list) list { l[at+1] = "x"; return slices.Delete(l, at, at+1) },
			} {
				p := diff(t, object{"l": old, "z": 1}, object{"l": apply(slices.Clone(old)), "z": 2})
				require.Less(t, len(p), 100, "%s: %s at %d", name, change, at)
			}
		}
	}
	grid := make([]byte, 1<<20)
	changed := bytes.Clone(grid)
	changed[5], changed[900_000] = 1, 2
	require.Less(t, len(diff(t, grid, changed)), 100)
}

func TestDiffOutlined_ReplacesWhatIsSmallerWhole(t *testing.T) {
	// Each element takes 9 bytes, and its edit 10 or 11.
	floats := func(n int, offset float64) (l list) {
		for i := range n {
			l = append(l, float64(i)+offset)
		}
		return l
	}
	// A tenth of the keys differ between generations, and a key that is gone needs an edit.
	byID := func(generation int64) indexed {
		m := indexed{}
		for i := range int64(200) {
			m[i+20*generation] = float64(i) + float64(generation)/2
		}
		return m
	}
	for name, c := range map[string]struct {
		a, b  any
		whole bool
	}{
		"large array":    {floats(200, 0.25), floats(200, 0.5), true},
		"large map":      {byID(0), byID(1), true},
		"small array":    {floats(100, 0.25), floats(100, 0.5), false},
		"shorter edits":  {floats(200, 0.25), append(floats(160, 0.5), floats(200, 0.25)[160:]...), false},
		"new text":       {append(floats(200, 0.25), "ann"), append(floats(200, 0.5), "bob"), true},
		"unchanged text": {append(floats(200, 0.25), object{"name": "ann"}), append(floats(200, 0.5), object{"name": "ann"}), true},
	} {
		t.Run(name, func(t *testing.T) {
			a := object{"same": "text", "value": c.a}
			b := object{"same": "text", "value": c.b}
			from, to := encode(t, a), encode(t, b)
			p, outline := DiffOutlined(from, to, func(b []byte) int { return len(b) })
			got, err := outline.Apply(from, p)
			require.NoError(t, err)
			require.Equal(t, to, got)
			if edits := diff(t, a, b); c.whole {
				require.Less(t, len(p), len(to))
				require.Greater(t, len(edits), len(to))
			} else {
				require.Equal(t, edits, p)
			}
		})
	}
}

func TestDiff_LargeMaps(t *testing.T) {
	old := indexed{}
	for key := range int64(1000) {
		old[2*key] = "some value"
	}
	for _, key := range []int64{-1, 0, 1, 999, 1000, 1998, 1999} {
		set, deleted := maps.Clone(old), maps.Clone(old)
		set[key], set[1500] = "new", "new"
		delete(deleted, key)
		require.Less(t, len(diff(t, old, set)), 100)
		require.Less(t, len(diff(t, old, deleted)), 100)
	}
}

func randomValue(r *rand.Rand, depth int) any {
	switch k := r.IntN(9); {
	case depth > 0 && k < 2:
		l := list{}
		for range r.IntN(4) * r.IntN(12) {
			l = append(l, randomValue(r, depth-1-r.IntN(2)))
		}
		return l
	case depth > 0 && k == 2:
		m := object{}
		for range r.IntN(5) * r.IntN(5) * r.IntN(7) {
			m[fmt.Sprint(r.IntN(200))] = randomValue(r, depth-1-r.IntN(3))
		}
		return m
	case depth > 0 && k == 3:
		m := indexed{}
		for range r.IntN(20) {
			m[r.Int64N(400)-200] = randomValue(r, depth-2)
		}
		return m
	case k == 4:
		return strings.Repeat([]string{"a", "é", "\xff"}[r.IntN(3)], r.IntN(100))
	case k == 5:
		return list{nil, true, 1.5, make([]byte, r.IntN(300))}[r.IntN(4)]
	}
	return r.IntN(1 << r.IntN(20))
}

// mutate returns a changed copy of v.
func mutate(r *rand.Rand, v any, depth int) any {
	splice := func(b []byte) []byte {
		at := r.IntN(len(b) + 1)
		return slices.Replace(bytes.Clone(b), at, min(len(b), at+r.IntN(4)), []byte("xü")[:r.IntN(4)]...)
	}
	if wrapper, _ := v.(object); wrapper[IDKey] != nil && r.IntN(2) == 0 {
		return wrapper[ValueKey]
	} else if wrapper[IDKey] != nil {
		return object{IDKey: r.IntN(3), ValueKey: mutate(r, wrapper[ValueKey], depth-1)}
	} else if depth > 0 && r.IntN(20) == 0 {
		return object{IDKey: 1, ValueKey: v}
	}
	switch v := v.(type) {
	case list:
		v = slices.Clone(v)
		if at := r.IntN(len(v) + 1); at < len(v) && r.IntN(2) == 0 {
			v[at] = mutate(r, v[at], depth-1)
			return v
		} else if r.IntN(2) == 0 {
			return slices.Delete(v, at, min(len(v), at+r.IntN(8)))
		} else {
			return slices.Insert(v, at, randomValue(r, depth-1))
		}
	case object:
		return mutateMap(r, v, fmt.Sprint(r.IntN(200)), depth)
	case indexed:
		return mutateMap(r, v, r.Int64N(400)-200, depth)
	case string:
		return string(splice([]byte(v)))
	case []byte:
		return splice(v)
	}
	return randomValue(r, depth)
}

func mutateMap[K string | int64](r *rand.Rand, m map[K]any, key K, depth int) any {
	m = maps.Clone(m)
	if keys := slices.Sorted(maps.Keys(m)); len(keys) > 0 && r.IntN(4) > 0 {
		key = keys[r.IntN(len(keys))]
	}
	if m[key] = mutate(r, m[key], depth-1); r.IntN(5) == 0 {
		delete(m, key)
	}
	return m
}

func TestDiff_RandomDocuments(t *testing.T) {
	r := rand.New(rand.NewPCG(long.Seed(t), 0))
	for range long.Pick(300, 3000) {
		v := any(list{randomValue(r, 4), randomValue(r, 3)})
		for range 5 {
			next := v
			for range 1 + r.IntN(6) {
				next = mutate(r, next, 5)
			}
			diff(t, v, next)
			v = next
		}
	}
}

func TestApply_RejectsWithThePath(t *testing.T) {
	doc := encode(t, object{"n": 1, "players": list{object{"name": "ann"}}})
	for want, patch := range map[string]any{
		"at players[1]: the stored array has 1 element,":        object{"players": indexed{1: 2}},
		"at players[...]: want an index from 0 to 1":            object{"players": indexed{9: 2}},
		"at players[0]: $remove must be a number from 0 to 1":   object{"players": indexed{0: object{"$remove": 2}}},
		"at players[0][...][0]: $insert does not fit":           object{"players": indexed{0: object{"name": indexed{0: object{"$insert": 1}}}}},
		"at players[0][...]: the stored map has no such entry":  object{"players": indexed{0: object{"age": object{"$delete": true}}}},
		"at n: the stored value has no parts to edit":           object{"n": object{"a": 1}},
		"at n: $unwrap does not fit the stored value":           object{"n": object{"$unwrap": list{}}},
		"at [...]: the stored map has keys of a different type": indexed{1: 1},
		"invalid patch: $delete does not apply here":            object{"$delete": true},
	} {
		_, err := Apply(doc, encode(t, patch))
		require.ErrorContains(t, err, want)
	}
	_, err := Apply(doc, []byte{0xdd, 0xff, 0xff, 0xff, 0xff})
	require.ErrorContains(t, err, "invalid patch")
}

// FuzzApply checks that no patch causes a panic, in Apply or in a later Diff, or a malformed
// document.
func FuzzApply(f *testing.F) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 40 {
		v := list{randomValue(r, 2)}
		f.Add(encode(f, v), diff(f, v, mutate(r, mutate(r, v, 3), 3)))
	}
	f.Fuzz(func(t *testing.T, doc, patch []byte) {
		if codec.Scan(doc, codec.Limits{}) != nil {
			return
		}
		got, err := Apply(doc, patch)
		if err != nil {
			return
		}
		require.NoError(t, codec.Scan(got, codec.Limits{Depth: 1000}))
		if again := Diff(doc, got); again != nil {
			_, _ = Apply(doc, again) // It may fail for keys that are out of order or are operators.
		}
	})
}
