//go:build slow

package kinds_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

type terrain struct {
	Tiles []bool
	Rows  map[int][]int8
	Phase string
}

// surveyed is a small event that makes the state as large as it says.
type surveyed struct {
	Tiles, Row int
	Phase      string
}

func (e surveyed) Apply(w *terrain, _ savepoint.Meta) error {
	*w = terrain{make([]bool, e.Tiles), map[int][]int8{0: make([]int8, e.Row)}, e.Phase}
	return nil
}

var terrains = savepoint.Kind[terrain]{Name: "k", Strategy: savepoint.EventSourced, Events: savepoint.Events[terrain]{"surveyed": surveyed{}}, Unrecorded: true,
	Phase: func(w *terrain) string { return w.Phase }, Final: []string{"over"}}

// TestStateLimits_Finish checks that a game that has passed MaxState between two size checks can
// still end, and stays readable.
func TestStateLimits_Finish(t *testing.T) {
	path, o := dbtest.NewPath(t), savepoint.Options{MaxState: 10_000}
	dbtest.WithKind(t, path, o, terrains, func(s *savepoint.Store[terrain]) {
		for range 20 {
			s.Go(t.Context(), "g", surveyed{})
		}
		dbtest.AppendAll[terrain](t, s, "g", surveyed{Tiles: 10_000}, surveyed{Tiles: 10_000, Phase: "over"})
	})
	dbtest.WithKind(t, path, o, terrains, func(s *savepoint.Store[terrain]) {
		assert.Equal(t, "over", dbtest.Load(t, s, "g").Value.Phase)
		dbtest.Verified(t, s, "g")
		assert.NoError(t, s.DB().Rehearse(t.Context()))
	})
}

// TestStateLimits_SmallEvent checks that the very event that takes a state past a limit is
// rejected, although no size check was planned for it.
func TestStateLimits_SmallEvent(t *testing.T) {
	const most = codec.MaxElements - 8 // The fields and the map entry count too.
	for name, c := range map[string]struct{ fits, not surveyed }{
		"one too many": {surveyed{Tiles: most}, surveyed{Tiles: most + 1}},
		"nested":       {surveyed{Tiles: 1}, surveyed{Row: most + 1}},
	} {
		t.Run(name, func(t *testing.T) {
			long.Sample(t, name == "nested")
			dbtest.WithKind(t, savepoint.Memory, savepoint.Options{}, terrains, func(s *savepoint.Store[terrain]) {
				for range 20 {
					dbtest.AppendAll[terrain](t, s, "g", surveyed{})
				}
				dbtest.AppendAll[terrain](t, s, "g", c.fits)
				_, err := s.Append(t.Context(), "g", c.not)
				require.ErrorIs(t, err, savepoint.ErrTooLarge)
				assert.Equal(t, c.fits.Tiles, len(dbtest.Load(t, s, "g").Value.Tiles))
				dbtest.AppendAll[terrain](t, s, "g", surveyed{})
			})
		})
	}
}
