package jsonl

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/codec"
)

// stateLine returns a line of machine g with the given fields.
func stateLine(format string, args ...any) string {
	return `{"id":"g","event":"moved",` + fmt.Sprintf(format, args...) + "}\n"
}

// statesIn returns the recorded states of an input, as the default export prints them.
func statesIn(input string) (states []string, err error) {
	for l, err := range Lines(strings.NewReader(input), LimitsOf(&savepoint.Options{})) {
		if err != nil {
			return states, l.WrapError(err)
		}
		states = append(states, string(exact.Append(nil, l.StateDoc)))
	}
	return states, nil
}

// roundTrip checks that states are read back exactly, and returns the changes of each, or "" for a
// full state.
func roundTrip(t *testing.T, states ...any) (all []string) {
	t.Helper()
	var encoder ChangeEncoder
	var input strings.Builder
	var want []string
	for _, state := range states {
		full := exact.Append(nil, state)
		want = append(want, string(full))
		changes, sum, ok := encoder.Next(state)
		all = append(all, string(changes))
		if ok {
			input.WriteString(stateLine(`"recorded_changes":%s,"recorded_sum":%q`, changes, sum))
		} else {
			input.WriteString(stateLine(`"recorded_state":%s`, full))
		}
	}
	got, err := statesIn(input.String())
	require.NoError(t, err, input.String())
	require.Equal(t, want, got)
	return all
}

func TestChanges_Text(t *testing.T) {
	for _, c := range [][3]string{
		{`{"a":1}`, `{"a":1}`, `[]`},
		{`{"a":1,"b":2}`, `{"a":1.0,"c":null}`, `[{"path":["a"],"set":1.0},{"path":["c"],"set":null},{"path":["b"],"delete":true}]`},
		{`[0.0]`, `[-0.0]`, `[{"path":[0],"set":-0.0}]`},
		{`[null,[]]`, `[{},null]`, `[{"path":[0],"set":{}},{"path":[1],"set":null}]`},
		{`{"a":["x"]}`, `{"a":[]}`, `[{"path":["a"],"at":0,"remove":1}]`},
		{`[1,2,3,4,5,6]`, `[2,3,4,5,6,7]`, `[{"path":[],"at":0,"remove":1},{"path":[],"at":5,"insert":[7]}]`},
		{`[{"n":"Ann"}]`, `[{"n":"Anna"}]`, `[{"path":[0,"n"],"set":"Anna"}]`},
		{`{"$map":{"$set":1}}`, `{"$map":{"$set":{"$map":{"$delete":true}}}}`, `[{"path":["$set"],"set":{"$map":{"$delete":true}}}]`},
		{`{"$texts":{"/w==":1}}`, `{"$texts":{"/w==":2}}`, `[{"path":[{"$text":"/w=="}],"set":2}]`},
		{`{"$numbered":{"-1":1}}`, `{"$numbered":{"-1":2}}`, `[{"path":[-1],"set":2}]`},
		{`{"$numbered":{"18446744073709551615":1}}`, `{"$numbered":{"1":2,"18446744073709551615":1}}`, `[{"path":[1],"set":2}]`},
		{`[{}]`, `[{"$numbered":{"1":2}}]`, `[{"path":[0],"set":{"$numbered":{"1":2}}}]`},
		{`{"a":1}`, `[1]`, ``},
	} {
		before, err := ParseDocument([]byte(c[0]))
		require.NoError(t, err)
		after, err := ParseDocument([]byte(c[1]))
		require.NoError(t, err)
		assert.Equal(t, c[2], roundTrip(t, before, after)[1])
	}
}

// A small change of a large value takes little space.
func TestChanges_Size(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	var names, rolls []any
	var text strings.Builder
	scores := map[int64]any{}
	for n := range int64(2000) {
		names = append(names, map[string]any{"Name": fmt.Sprint("player ", n)})
		rolls = append(rolls, rng.Int64N(6))
		scores[n] = n
		fmt.Fprintf(&text, "é%d ", n)
	}
	long := text.String()
	bothEnds := "ab" + long[2:len(long)-1] + "c"
	fewer := maps.Clone(scores)
	delete(fewer, 7)
	for name, c := range map[string][2]any{
		"window":        {rolls[:1999], rolls[1:]},
		"trimmed":       {names[:1999], names[500:]},
		"inserted":      {names[1:], names},
		"move to front": {names, slices.Concat(names[900:901], names[:900], names[901:])},
		"map":           {scores, fewer},
		"appended text": {long, long + "more"},
		"edited text":   {long, bothEnds},
		"edited bytes":  {[]byte(long), []byte(bothEnds)},
	} {
		changes := roundTrip(t, c[0], c[1])[1]
		assert.NotEmpty(t, changes, name)
		assert.Less(t, len(changes), 400, name)
		assert.NotContains(t, changes, "$text", name)
	}
	changed := slices.Repeat([]any{true}, len(rolls))
	assert.Empty(t, roundTrip(t, rolls, changed)[1], "the state is smaller than its changes")
}

// A mutator makes random documents, and changes them without modifying them.
type mutator struct{ *rand.Rand }

func oneOf[T any](m mutator, values ...T) T { return values[m.IntN(len(values))] }

func (m mutator) text(n int) string {
	var text strings.Builder
	for range n {
		text.WriteString(oneOf(m, "a", "b", "c", " ", "é", "語", "😀", `"`))
	}
	return text.String()
}

func (m mutator) value(depth int) any {
	if depth < 3 && m.IntN(2) == 0 {
		v := oneOf[any](m, []any{}, []any{}, map[string]any{}, map[int64]any{0: nil}, map[uint64]any{math.MaxUint64: nil})
		for range m.IntN(12) {
			v = m.changed(v, depth)
		}
		return v
	}
	return oneOf[any](m, nil, true, m.Int64N(3), int64(math.MinInt64), uint64(math.MaxUint64), 0.0, math.Copysign(0, -1), 1.0,
		math.NaN(), math.Inf(1), time.Unix(m.Int64N(1<<40), 1).UTC(), "", "\xff", []byte{}, m.text(300), []byte(m.text(50)))
}

func (m mutator) changed(v any, depth int) any {
	if m.IntN(25) == 0 {
		return m.value(depth + 1)
	}
	switch v := v.(type) {
	case []any:
		if len(v) == 0 || m.IntN(2) == 0 {
			return spliced(m, v, []any{m.value(depth + 1), m.value(depth + 1)}[m.IntN(3):])
		}
		v = slices.Clone(v)
		n := m.IntN(len(v))
		v[n] = m.changed(v[n], depth+1)
		return v
	case string:
		return string(spliced(m, []byte(v), []byte(m.text(m.IntN(3)))))
	case []byte:
		return spliced(m, v, []byte(m.text(m.IntN(3))))
	case map[string]any:
		return changedMap(m, v, oneOf(m, "", "1", "a.b", "$set", "$insert", "$time", "$id", "$value", "\xfe"), depth)
	case map[int64]any:
		return changedMap(m, v, oneOf[int64](m, math.MinInt64, -1, 0, 1), depth)
	case map[uint64]any:
		return changedMap(m, v, oneOf[uint64](m, 0, 1, 1<<63, math.MaxUint64), depth)
	}
	return m.value(depth)
}

func spliced[E any](m mutator, old, insert []E) []E {
	at := m.IntN(len(old) + 1)
	end := min(at+oneOf(m, 0, 0, 1, len(insert)), len(old))
	return append(append(append([]E{}, old[:at]...), insert...), old[end:]...)
}

func changedMap[K comparable](m mutator, old map[K]any, key K, depth int) any {
	now := maps.Clone(old)
	if m.IntN(5) == 0 {
		delete(now, key)
	} else {
		now[key] = m.changed(old[key], depth+1)
	}
	return now
}

func TestChanges_RandomStates(t *testing.T) {
	var all []string
	for seed := range uint64(100) {
		m := mutator{rand.New(rand.NewPCG(seed, 0))}
		state := oneOf[any](m, []any{}, map[string]any{}, m.text(1000))
		var states []any
		for range 30 {
			for range m.IntN(6) {
				state = m.changed(state, 0)
			}
			encoded, err := codec.Marshal(state)
			require.NoError(t, err)
			states = append(states, decoded(encoded))
		}
		all = append(all, roundTrip(t, states...)...)
	}
	text := strings.Join(all, "")
	for _, form := range []string{`"set"`, `"delete"`, `"remove"`, `"insert":[`, `"insert":"`, `"insert":{"$bytes"`, `"insert":{"$text"`} {
		assert.Contains(t, text, form)
	}
}

// Each text of up to textMargin bytes that is new in a string is in one of the changes.
func TestChanges_NewTextIsWhole(t *testing.T) {
	m := mutator{rand.New(rand.NewPCG(2, 2))}
	for range 50 {
		before := strings.Map(func(rune) rune { return 'a' + m.Int32N(26) }, strings.Repeat(".", 2000))
		after := []byte(before)
		if m.IntN(2) == 0 {
			after = slices.Delete(after, 700, 705)
		} else {
			for range 4 {
				after[m.IntN(len(after))] = '-'
			}
		}
		changes := roundTrip(t, before, string(after))[1]
		for at := range len(after) - textMargin + 1 {
			text := string(after[at : at+textMargin])
			require.True(t, strings.Contains(before, text) || strings.Contains(changes, text), "%s is not in %s", text, changes)
		}
	}
}

func TestChanges_BadInput(t *testing.T) {
	first := stateLine(`"recorded_state":{"list":[1],"n":1,"text":"ab","ints":{"$numbered":{"1":1}}}`)
	changes := func(text string) string { return stateLine(`"recorded_changes":[%s],"recorded_sum":"1"`, text) }
	for line, want := range map[string]string{
		changes(``):                                                  "does not match recorded_sum",
		changes(`{"path":["x","y"],"set":1}`):                        `change 1: ["x"] does not exist`,
		changes(`{"path":["x"],"delete":true}`):                      `["x"] does not exist`,
		changes(`{"path":["n",0],"set":1}`):                          `["n",0] does not exist`,
		changes(`{"path":["list",1],"set":1}`):                       `["list",1] does not exist`,
		changes(`{"path":["list",-1],"set":1}`):                      `["list",-1] does not exist`,
		changes(`{"path":["ints","1"],"set":1}`):                     `["ints","1"] does not exist`,
		changes(`{"path":[[]],"set":1}`):                             `[[]] does not exist`,
		changes(`{"path":["list",0],"delete":true}`):                 "is not an entry of a map",
		changes(`{"path":["n"],"at":0,"remove":1}`):                  "is not a list",
		changes(`{"path":["text"],"at":0,"insert":[1]}`):             "has a different type",
		changes(`{"path":["text"],"at":1,"remove":2}`):               "has the length 2, but needs at least 3",
		changes(`{"path":["list"],"at":-1,"remove":1}`):              "at is -1",
		changes(`{"path":["list"],"at":0,"remove":"1"}`):             `remove is "1"`,
		changes(`{"path":["n"],"delete":false}`):                     "must be true",
		changes(`{"path":["n"],"set":1,"delete":true}`):              `has the fields "delete, path, set"`,
		changes(`{"path":"n","set":1}`):                              `needs a "path"`,
		changes(`1`):                                                 `needs a "path"`,
		stateLine(`"recorded_changes":{},"recorded_sum":"1"`):        "must be an array",
		stateLine(`"recorded_changes":[]`):                           "allowed only together",
		stateLine(`"recorded_changes":null,"recorded_sum":"1"`):      "allowed only together",
		strings.Replace(changes(``), "{", `{"recorded_state":1,`, 1): "cannot be combined",
		strings.Replace(changes(``), "moved", "_deleted", 1):         "not allowed on a _deleted event",
		strings.Replace(changes(``), `"g"`, `"h"`, 1):                "needs the previous state of imported/h",
	} {
		_, err := statesIn(first + line)
		assert.ErrorContains(t, err, "line 2: ", line)
		assert.ErrorContains(t, err, want, line)
	}
}
