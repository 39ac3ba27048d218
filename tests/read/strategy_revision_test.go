//go:build slow

package read_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/table"
)

// TestRevisions_Names uses all four naming schemes, with clocks that stop and jump. Each revision
// must be found by name and by number, also after reopening.
func TestRevisions_Names(t *testing.T) {
	t.Parallel()
	saves := []savepoint.Doc{
		{"a": 1}, {"a": 2}, {"a": 2, "b": map[string]any{"x": 1}}, {"a": 2, "b": map[string]any{"x": 2}}, {"a": 2, "b": map[string]any{"y": 2}}, {"a": 1},
	}
	start := "2026-01-01T12:00:"
	for naming, want := range map[savepoint.RevisionNaming][]string{
		savepoint.SequentialRevisions: {"", "", "", "", "", ""},
		savepoint.SemanticRevisions:   {"1.0.0", "1.0.1", "1.1.0", "1.1.1", "1.2.0", "1.3.0"},
		// the clock moves on, stops, and jumps a year back
		savepoint.TimestampRevisions: {start + "01.000000Z", start + "02.000000Z", start + "02.000001Z", start + "02.000002Z", start + "02.000003Z", start + "02.000004Z"},
		savepoint.HashedRevisions:    nil,
	} {
		dbtest.OnEachPlace(t, func(t *testing.T, place dbtest.Place) {
			ctx := t.Context()
			c := dbtest.NewClock()
			k := document.Kind("doc")
			k.Strategy, k.Revisions, k.Snapshot.Keep = savepoint.Versioned, naming, 1
			names := map[string]int{}
			dbtest.UseWith(t, place, savepoint.Options{Now: c.Now}, k, func(s *savepoint.Store[savepoint.Doc]) {
				for i, d := range saves {
					switch {
					case i < 2:
						c.Turn(time.Second)
					case i == 3:
						c.Turn(-365 * 24 * time.Hour)
					}
					h, err := s.Save(ctx, "d", d)
					require.NoError(t, err)
					assert.EqualValues(t, i+1, h.Revision)
					if want != nil {
						assert.Equal(t, want[i], h.RevisionName)
					} else {
						assert.Regexp(t, "^[0-9a-f]{32}$", h.RevisionName)
					}
					name := h.RevisionName
					if name == "" {
						name = fmt.Sprint(i + 1)
					}
					names[name] = i
				}
			})
			if naming == savepoint.HashedRevisions {
				assert.Len(t, names, 5, "the same content has the same name")
			} else {
				assert.Len(t, names, 6)
			}
			dbtest.UseWith(t, place, savepoint.Options{Now: c.Now}, k, func(s *savepoint.Store[savepoint.Doc]) {
				for name, i := range names { // each revision is found by name and by number
					st, err := s.At(ctx, "d", savepoint.AtRevisionName(name))
					require.NoError(t, err, name)
					assert.EqualValues(t, i+1, st.Revision)
					byNumber, err := s.At(ctx, "d", savepoint.AtRevision(uint64(i+1)))
					require.NoError(t, err)
					assert.Equal(t, st, byNumber)
					assert.EqualValues(t, saves[i]["a"], st.Value["a"])
				}
				_, err := s.At(ctx, "d", savepoint.AtRevisionName("7.7.7"))
				require.ErrorIs(t, err, savepoint.ErrNoPoint)
				require.ErrorContains(t, err, `revision "7.7.7"`)
				if h, err := s.Load(ctx, "d"); naming == savepoint.SemanticRevisions {
					require.NoError(t, err)
					assert.Equal(t, "1.3.0", h.RevisionName)
				}
				f, err := s.Fork(ctx, "d", savepoint.Latest(), "e")
				require.NoError(t, err)
				assert.EqualValues(t, 6, f.Revision)
			})
		})
	}
}

// TestRevisions_HashIsOfTheContent checks that equal states have the same name, in whatever order
// their maps are encoded.
func TestRevisions_HashIsOfTheContent(t *testing.T) {
	ctx := t.Context()
	k := table.Kind()
	k.Legal, k.Strategy, k.Revisions = nil, savepoint.Versioned, savepoint.HashedRevisions
	s, err := savepoint.Register(dbtest.Open(t, savepoint.Memory, nil), k)
	require.NoError(t, err)
	names := map[string]bool{}
	for i := range 20 { // map iteration order differs each time
		v := table.State{Phase: "turn", Scores: map[string]int{}, Hands: map[int][]string{}}
		for j := range 20 {
			v.Scores[fmt.Sprint(i, j)[len(fmt.Sprint(i)):]], v.Hands[j] = j, []string{"7H"}
		}
		h, err := s.Save(ctx, "g", v)
		require.NoError(t, err)
		names[h.RevisionName] = true
	}
	assert.Len(t, names, 1)
	h, err := s.Save(ctx, "g", table.State{Phase: "turn"})
	require.NoError(t, err)
	assert.NotContains(t, names, h.RevisionName)
}
