package kinds_test

import (
	"testing"
	"time"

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
		dbtest.AssertError(t, err, savepoint.ErrIllegal, `phase "turn"`, "Legal does not list", "table:phase=turn'")
	}
	dbtest.Use(t, at, withoutTurns(), func(s *savepoint.Store[table.State]) {
		refused(s.Recover(ctx, "g", savepoint.RecoverOptions{To: inTurn, DryRun: true}))
		refused(s.Recover(ctx, "g", savepoint.RecoverOptions{To: inTurn}))
		refused(s.Fork(ctx, "g", inTurn, "fork"))
		refused(nil, s.DB().Update(ctx, func(tx *savepoint.Tx) error {
			m, err := s.In(tx, "g")
			require.NoError(t, err)
			return m.RevertTo(inTurn)
		}))
		head, err := s.Update(ctx, "g", func(m *savepoint.Machine[table.State]) error {
			return m.RevertTo(savepoint.BeforeLast())
		})
		refused(head, err)
		assert.ErrorIs(t, err, savepoint.ErrRefused)

		assert.Equal(t, "scoring", dbtest.Load(t, s, "g").Value.Phase)
		then, err := s.At(ctx, "g", inTurn)
		require.NoError(t, err)
		assert.Equal(t, "turn", then.Phase, "the past stays readable")
		dbtest.Must(t)(s.Fork(ctx, "g", savepoint.Latest(), "fork"))
	})
	dbtest.Use(t, at, withoutTurns(), func(s *savepoint.Store[table.State]) {
		assert.EqualValues(t, 2, dbtest.Load(t, s, "g").Seq)
	})
	dbtest.UseWith(t, at, savepoint.Options{AcceptLossOf: []string{"table:phase=other"}}, withoutTurns(), func(s *savepoint.Store[table.State]) {
		refused(s.Recover(ctx, "g", savepoint.RecoverOptions{To: inTurn}))
	})
	dbtest.UseWith(t, at, savepoint.Options{AcceptLossOf: []string{"table:phase=turn"}}, withoutTurns(), func(s *savepoint.Store[table.State]) {
		dbtest.Must(t)(s.Recover(ctx, "g", savepoint.RecoverOptions{To: inTurn}))
	})
}

// One refusal gives the value that accepts all the phases that a release lacks, whatever their
// names are, and no other phase.
func TestLegal_AcceptLossOfPhases(t *testing.T) {
	const variable = "SAVEPOINT_ACCEPT_LOSS_OF"
	older := withoutTurns()
	older.Version = savepoint.V(1, 0, 0)
	for name, version := range map[string]savepoint.Version{"same version": older.Version, "minor version": savepoint.V(1, 1, 0)} {
		t.Run(name, func(t *testing.T) {
			at, newer := dbtest.Somewhere(t), table.Kind()
			newer.Version, newer.Legal = version, nil
			leaveIn := func(phases ...string) {
				dbtest.Use(t, at, newer, func(s *savepoint.Store[table.State]) {
					for _, phase := range phases {
						dbtest.Must(t)(s.Append(t.Context(), "in "+phase, table.Moved{To: phase}))
					}
				})
			}
			leaveIn("turn", "[bid, it's: 5 ")
			_, err := tryWith(t, at, savepoint.Options{}, older)
			const value = "table:phase=%5Bbid%2C%20it%27s:%205%20,table:phase=turn"
			require.ErrorContains(t, err, variable+"='"+value+"'")

			t.Setenv(variable, value)
			dbtest.Use(t, at, older, func(s *savepoint.Store[table.State]) {
				assert.Equal(t, "turn", dbtest.Load(t, s, "in turn").Phase)
			})
			leaveIn("voting")
			_, err = tryWith(t, at, savepoint.Options{}, older)
			dbtest.AssertError(t, err, nil, `phase "voting"`, variable+"='"+value+",table:phase=voting'")
		})
	}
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
	k.Snapshot.OnClose = savepoint.Off
	dbtest.Use(t, at, k, func(s *savepoint.Store[table.State]) {
		dbtest.Must(t)(s.Append(ctx, "g", table.Moved{To: "scoring"}))
	})
	k.Events["moved"] = misspelled{}
	for _, dry := range []bool{false, true} {
		dbtest.Use(t, at, k, func(s *savepoint.Store[table.State]) {
			_, err := s.Rebuild(ctx, "g", savepoint.RebuildOptions{DryRun: dry})
			dbtest.AssertError(t, err, savepoint.ErrIllegal, `phase "scoring!"`, "Legal does not list")
		})
	}
}

// playedThroughTurn returns a place with a game whose three records lead to the phases "waiting",
// "turn" and "scoring".
func playedThroughTurn(t *testing.T) dbtest.Place {
	at := dbtest.Somewhere(t)
	dbtest.Use(t, at, table.Kind(), func(s *savepoint.Store[table.State]) {
		dbtest.AppendAll[table.State](t, s, "g", &table.Noted{Text: "hello"}, table.Deal(), table.Moved{To: "scoring"})
	})
	return at
}

// An Update that undoes two moves only passes through the dropped phase, so Register has no objection.
func TestLegal_TwoUndosInOneUpdate(t *testing.T) {
	at := playedThroughTurn(t)
	dbtest.Use(t, at, withoutTurns(), func(s *savepoint.Store[table.State]) {
		head, err := s.Update(t.Context(), "g", func(m *savepoint.Machine[table.State]) error {
			if err := m.RevertTo(savepoint.BeforeLast()); err != nil {
				return err
			}
			return m.RevertTo(savepoint.BeforeLast())
		})
		require.NoError(t, err)
		assert.Equal(t, "waiting", head.Phase)
	})
	dbtest.Use(t, at, withoutTurns(), func(*savepoint.Store[table.State]) {})
}

// Resume can change the phase, and the check applies to its result.
func TestLegal_ResumeChangesThePhase(t *testing.T) {
	resume := func(t *testing.T, to string, point uint64) error {
		at, k := playedThroughTurn(t), withoutTurns()
		k.Resume = func(s *table.State, _ time.Duration) { s.Phase = to }
		later := savepoint.Options{Now: func() time.Time { return time.Now().Add(time.Minute) }}
		var err error
		dbtest.UseWith(t, at, later, k, func(s *savepoint.Store[table.State]) {
			_, err = s.Recover(t.Context(), "g", savepoint.RecoverOptions{To: savepoint.AtSeq(point)})
		})
		dbtest.UseWith(t, at, later, k, func(*savepoint.Store[table.State]) {})
		return err
	}
	t.Run("to a listed one", func(t *testing.T) { assert.NoError(t, resume(t, "waiting", 2)) })
	t.Run("to an unlisted one", func(t *testing.T) { assert.ErrorIs(t, resume(t, "paused", 1), savepoint.ErrIllegal) })
}

// Go may keep a write of a SnapshotOnly kind in memory, so the refusal cannot wait for its snapshot.
func TestLegal_UnsavedRevertToADroppedPhase(t *testing.T) {
	at, k := dbtest.Somewhere(t), withoutTurns()
	k.Strategy = savepoint.SnapshotOnly
	dbtest.Use(t, at, table.KindOf(k.Strategy), func(s *savepoint.Store[table.State]) {
		dbtest.Must(t)(s.Append(t.Context(), "g", table.Deal()))
		dbtest.Must(t)(s.Append(t.Context(), "g", table.Moved{To: "scoring"}))
	})
	dbtest.Use(t, at, k, func(s *savepoint.Store[table.State]) {
		_, err := s.GoUpdate(t.Context(), "g", func(m *savepoint.Machine[table.State]) error {
			return m.RevertTo(savepoint.AtSeq(1))
		}).Wait(t.Context())
		assert.ErrorIs(t, err, savepoint.ErrIllegal)
	})
	dbtest.Use(t, at, k, func(*savepoint.Store[table.State]) {})
}
