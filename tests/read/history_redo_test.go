package read_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/lobby"
)

// Each case recovers a game of four moves, two of which a player has undone.
func TestBeforeUndo_StopsAtARecovery(t *testing.T) {
	for to, want := range map[savepoint.Point][]string{
		dbtest.Undo:        {"a"},
		dbtest.Redo:        {"a", "b", "c"},
		savepoint.AtSeq(1): {"a"},
	} {
		t.Run(to.String(), func(t *testing.T) {
			s := lobby.Register(t, dbtest.Open(t, savepoint.Memory, nil), nil)
			for _, name := range []string{"a", "b", "c", "d"} {
				dbtest.Must(t)(s.Append(t.Context(), "g", lobby.Entered{Player: name}))
			}
			require.NoError(t, dbtest.Revert(t, s, "g", dbtest.Undo, dbtest.Undo))
			dbtest.Must(t)(s.Recover(t.Context(), "g", savepoint.RecoverOptions{To: to}))
			for range 2 {
				dbtest.AssertError(t, dbtest.Revert(t, s, "g", dbtest.Redo), savepoint.ErrRefused, "is a recovery")
				_, err := s.At(t.Context(), "g", dbtest.Redo)
				assert.ErrorIs(t, err, savepoint.ErrNoPoint)
				_, err = s.Update(t.Context(), "g", func(m *savepoint.Machine[lobby.State]) error {
					_, err := m.Preview(dbtest.Redo)
					return err
				})
				assert.ErrorIs(t, err, savepoint.ErrNoPoint)
				assert.Equal(t, want, dbtest.Load(t, s, "g").Value.Players)
				require.NoError(t, dbtest.Revert(t, s, "g", dbtest.Undo, dbtest.Redo), "a later undo can be redone")
			}
		})
	}
}

func TestBeforeUndo_RecoverReversesARecovery(t *testing.T) {
	s := lobby.Register(t, dbtest.Open(t, savepoint.Memory, nil), nil)
	for _, name := range []string{"a", "b", "c"} {
		dbtest.Must(t)(s.Append(t.Context(), "g", lobby.Entered{Player: name}))
	}
	for _, to := range []savepoint.Point{dbtest.Undo, dbtest.Undo, dbtest.Redo, dbtest.Redo} {
		dbtest.Must(t)(s.Recover(t.Context(), "g", savepoint.RecoverOptions{To: to}))
	}
	assert.Equal(t, []string{"a", "b", "c"}, dbtest.Load(t, s, "g").Value.Players)
}
