package witness

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
)

func history(last uint64, later ...engine.Era) engine.History {
	return engine.History{Eras: append([]engine.Era{{ID: 1}}, later...), Last: last}
}

func TestCheck(t *testing.T) {
	second := engine.Era{ID: 2, After: 5}
	for name, c := range map[string]struct {
		h                engine.History
		primary, replica error
	}{
		"unchanged":        {history(10, second), nil, nil},
		"a new era":        {history(20, second, engine.Era{ID: 3, After: 10}), nil, nil},
		"shorter":          {history(9, second), ErrDiverged, ErrLagging},
		"an era shorter":   {history(5), ErrDiverged, ErrLagging},
		"positions reused": {history(20, second, engine.Era{ID: 3, After: 9}), ErrDiverged, ErrDiverged},
		"an era lost":      {history(20), ErrDiverged, ErrDiverged},
	} {
		for replica, want := range map[bool]error{false: c.primary, true: c.replica} {
			w := New()
			require.NoError(t, w.Check(w.Point(), history(7, second), false))
			w.Wrote(w.Point(), 10)
			require.Equal(t, want, w.Check(w.Point(), c.h, replica), name)
			require.Equal(t, want == ErrDiverged, w.Err() != nil, name)
		}
	}
}

func TestOvertakenResponse(t *testing.T) {
	w := New()
	require.NoError(t, w.Check(w.Point(), history(3), false))
	before, latest := w.Point(), history(9, engine.Era{ID: 2, After: 5})
	require.NoError(t, w.Check(before, latest, false))
	require.NoError(t, w.Check(before, history(4), false))
	w.Wrote(before, 5)
	require.NoError(t, w.Err())
	require.Equal(t, latest, w.Seen())
}

func TestMakeRoom(t *testing.T) {
	w, h := New(), history(5)
	for i := range uint64(40) {
		h.Eras = append(MakeRoom(h.Eras, 10), engine.Era{ID: 2 + i, After: h.Last})
		require.LessOrEqual(t, len(h.Eras), 10)
		require.NoError(t, w.Check(w.Point(), h, false))
		if i < 20 {
			require.True(t, includes(h, Point{Era: 1, Pos: 5}))
		} else {
			h.Last++
		}
	}
}
