package document_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/internal/codec"
)

// counting is an application-defined event that leaves an int in the state.
type counting struct{}

func (counting) Apply(d *savepoint.Doc, _ savepoint.Meta) error { (*d)["n"] = len(*d); return nil }

// TestKind_LiveAsStored merges values that are normalized when stored, and values that share
// memory. The live state must equal what would be loaded from the file, although it is not
// traversed after this package's own events. The same holds for a kind that also has an
// application-defined event.
func TestKind_LiveAsStored(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	shared := map[string]any{"a": []int{1}}
	leaves := []any{nil, 1, uint8(2), uint64(1 << 63), float32(0.5), "x", []byte{1}, []byte{}, []byte(nil), []any{}, []any(nil), shared, []any{shared, shared},
		map[string]any{}, map[string]any(nil), map[int]int{}, map[int]int{1: 2}, struct{ A int }{1}, time.Unix(5, 0).In(time.FixedZone("east", 3600))}
	var fields func(depth int) map[string]any
	fields = func(depth int) map[string]any {
		m := map[string]any{}
		for range rng.IntN(4) {
			name := string(rune('a' + rng.IntN(3)))
			if m[name] = leaves[rng.IntN(len(leaves))]; depth < 3 && rng.IntN(3) == 0 {
				m[name] = fields(depth + 1)
			}
		}
		return m
	}
	db, err := savepoint.Open(savepoint.Memory, nil)
	require.NoError(t, err)
	defer db.Close()
	mixed := document.Kind("mixed")
	mixed.Events["counting"] = counting{}
	for _, kind := range []savepoint.Kind[savepoint.Doc]{document.Kind("plain"), mixed} {
		s, err := savepoint.Register(db, kind)
		require.NoError(t, err)
		for range 500 {
			events := []savepoint.Event[savepoint.Doc]{document.Update{Set: fields(0)}, document.Transition{To: "on", Update: fields(0)}, counting{}}
			_, err := s.Update(t.Context(), "d", func(m *savepoint.Machine[savepoint.Doc]) error {
				require.NoError(t, m.Append(events[rng.IntN(len(kind.Events))]))
				stored, err := codec.Marshal(m.State())
				require.NoError(t, err)
				var back savepoint.Doc
				require.NoError(t, codec.Unmarshal(stored, &back))
				require.Equal(t, back, *m.State())
				return nil
			})
			require.NoError(t, err)
		}
		require.Empty(t, db.Stats().Mutations)
	}
}

// TestKind_EmptyName checks that a field with an empty name and a nil value is not mistaken for the
// marker of a nil state.
func TestKind_EmptyName(t *testing.T) {
	db, err := savepoint.Open(savepoint.Memory, nil)
	require.NoError(t, err)
	defer db.Close()
	s, err := savepoint.Register(db, document.Kind("k"))
	require.NoError(t, err)
	want := savepoint.Doc{"": nil, "a": "b"}
	_, err = s.Save(t.Context(), "d", want)
	require.NoError(t, err)
	var got savepoint.Doc
	for state, err := range db.States(t.Context(), "k", "d", savepoint.Latest()) {
		require.NoError(t, err)
		got = state.Value
	}
	require.Equal(t, want, got)
}
