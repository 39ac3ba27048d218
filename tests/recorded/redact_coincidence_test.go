package recorded_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

type derby struct {
	Age, RivalRank int
	Prizes         map[int]string
}

type derbyEntered struct{ Age int }

// Apply does not copy the age to the rank, but the two can be equal.
func (e derbyEntered) Apply(g *derby, _ savepoint.Meta) error {
	g.Age, g.RivalRank = e.Age, 1
	if e.Age > 1 {
		g.RivalRank = 2
	}
	g.Prizes = map[int]string{g.RivalRank: "cup"}
	return nil
}

func TestRedact_TakesNoEqualNumberForACopy(t *testing.T) {
	db, err := savepoint.Open(savepoint.Memory, nil)
	require.NoError(t, err)
	defer db.Close()
	s, err := savepoint.Register(db, savepoint.Kind[derby]{Name: "derby", Events: savepoint.Events[derby]{"entered": derbyEntered{}}})
	require.NoError(t, err)
	_, err = s.Append(t.Context(), "g", derbyEntered{2})
	require.NoError(t, err)
	edit := func(r *savepoint.Record[derby]) error {
		r.Event = derbyEntered{1}
		return nil
	}
	expect := func(age int) {
		t.Helper()
		st, err := s.Load(t.Context(), "g")
		require.NoError(t, err)
		require.Equal(t, derby{age, 2, map[int]string{2: "cup"}}, st.Value)
	}
	require.ErrorContains(t, s.Redact(t.Context(), "g", []uint64{1}, edit), "values in State.Prizes, State.RivalRank that")
	expect(2)
	require.NoError(t, s.RedactWith(t.Context(), "g", []uint64{1}, edit, savepoint.RedactOptions[derby]{AsPlayed: true}))
	expect(1)

	// Only the caller can tell that the values are copies.
	_, err = s.Append(t.Context(), "copied", derbyEntered{2})
	require.NoError(t, err)
	want := derby{1, 1, map[int]string{1: "cup"}}
	require.NoError(t, s.RedactWith(t.Context(), "copied", []uint64{1}, edit, savepoint.RedactOptions[derby]{
		State: func(g *derby, _ savepoint.Meta) error {
			g.RivalRank, g.Prizes = want.RivalRank, want.Prizes
			return nil
		},
	}))
	st, err := s.Load(t.Context(), "copied")
	require.NoError(t, err)
	require.Equal(t, want, st.Value)
}
