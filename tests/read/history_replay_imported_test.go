package read_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/lobby"
	"github.com/liap-tui/savepoint/view"
)

// An import preserves where writes begin, even if all records have the same time.
func TestViewStates_Imported(t *testing.T) {
	path, kind, must := dbtest.NewPath(t), lobby.Kind(savepoint.Hybrid), dbtest.Must(t)
	dbtest.WithKind(t, path, savepoint.Options{Now: dbtest.NewClock().Now}, kind, func(s *savepoint.Store[lobby.State]) {
		must(s.Append(t.Context(), "g", lobby.Entered{Player: "ann"}))
		must(s.Update(t.Context(), "g", func(m *savepoint.Machine[lobby.State]) error {
			return m.Append(lobby.Entered{Player: "bob"}, lobby.Entered{Player: "cy"})
		}))
		must(s.Append(t.Context(), "g", lobby.Begun{}))
	})
	s := dbtest.OpenKind(t, dbtest.Reimport(t, path, kind), savepoint.Options{}, kind)
	var seqs []uint64
	for st, err := range view.New(s, func(*lobby.State, string) int { return 0 }).States(t.Context(), "g", "", savepoint.AtSeq(1)) {
		require.NoError(t, err)
		seqs = append(seqs, st.Seq)
	}
	require.Equal(t, []uint64{1, 3, 4}, seqs)
}
