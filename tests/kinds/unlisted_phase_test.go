package kinds_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/table"
)

// withoutTurns returns a kind whose Legal has dropped the phase "turn".
func withoutTurns() savepoint.Kind[table.State] {
	k := table.Kind()
	k.Legal = map[string][]string{"waiting": {"scoring"}, "scoring": {"waiting"}}
	return k
}

// A release may drop a phase once no game is in it. If a game then went back there, Register would
// keep that release from starting again.
func TestLegal_NoWayBackToADroppedPhase(t *testing.T) {
	at, ctx, inTurn := dbtest.Somewhere(t), t.Context(), savepoint.AtSeq(1)
	dbtest.Use(t, at, table.Kind(), func(s *savepoint.Store[table.State]) {
		dbtest.Must(t)(s.Append(ctx, "g", table.Deal()))
		dbtest.Must(t)(s.Append(ctx, "g", table.Moved{To: "scoring"}))
	})
	refused := func(_ any, err error) {
		t.Helper()
		dbtest.AssertError(t, err, savepoint.ErrNoPoint, `phase "turn"`, "Legal does not list")
	}
	dbtest.Use(t, at, withoutTurns(), func(s *savepoint.Store[table.State]) {
		refused(s.Recover(ctx, "g", savepoint.RecoverOptions{To: inTurn, DryRun: true}))
		refused(s.Recover(ctx, "g", savepoint.RecoverOptions{To: inTurn}))
		refused(s.Fork(ctx, "g", inTurn, "fork"))
		refused(s.Update(ctx, "g", func(m *savepoint.Machine[table.State]) error {
			_, err := m.Preview(inTurn)
			return err
		}))
		head, err := s.Update(ctx, "g", func(m *savepoint.Machine[table.State]) error {
			return m.RevertTo(savepoint.BeforeLast())
		})
		refused(head, err)
		assert.ErrorIs(t, err, savepoint.ErrRefused)

		then, err := s.At(ctx, "g", inTurn)
		require.NoError(t, err)
		assert.Equal(t, "turn", then.Phase, "the past stays readable")
		dbtest.Must(t)(s.Fork(ctx, "g", savepoint.Latest(), "fork"))
	})
	dbtest.Use(t, at, withoutTurns(), func(s *savepoint.Store[table.State]) {
		assert.EqualValues(t, 2, dbtest.Load(t, s, "g").Seq)
	})
	dbtest.UseWith(t, at, savepoint.Options{AcceptLostFields: true}, withoutTurns(), func(s *savepoint.Store[table.State]) {
		dbtest.Must(t)(s.Recover(ctx, "g", savepoint.RecoverOptions{To: inTurn}))
	})
}

// misspelled is table.Moved with a mistake.
type misspelled struct{ To string }

func (e misspelled) Apply(s *table.State, _ savepoint.Meta) error {
	s.Phase = e.To + "!"
	return nil
}

func TestLegal_RebuildToAnUnlistedPhase(t *testing.T) {
	at, ctx := dbtest.Somewhere(t), t.Context()
	k := table.Kind()
	k.Recorded = true
	dbtest.Use(t, at, k, func(s *savepoint.Store[table.State]) {
		dbtest.Must(t)(s.Append(ctx, "g", table.Moved{To: "scoring"}))
	})
	k.Events["moved"] = misspelled{}
	for _, dry := range []bool{false, true} {
		dbtest.Use(t, at, k, func(s *savepoint.Store[table.State]) {
			_, err := s.Rebuild(ctx, "g", savepoint.RebuildOptions{DryRun: dry})
			dbtest.AssertError(t, err, savepoint.ErrNoPoint, `phase "scoring!"`, "Legal does not list")
		})
	}
}
