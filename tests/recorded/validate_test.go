//go:build slow

package recorded_test

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

var errAlone = errors.New("a game needs two players")

// twoPlayers makes the state after record 1 invalid.
func twoPlayers(r *release) {
	r.kind.Validate = func(g *dice) error {
		if len(g.Seats) < 2 {
			return errAlone
		}
		return nil
	}
}

func TestStricterValidate_PastIsShownButNotResumed(t *testing.T) {
	for _, setup := range []change{func(*release) {}, unrecorded} {
		ctx, first := t.Context(), savepoint.AtSeq(1)
		s := newStudio(t).deploy(0, setup).join().roll(3).deploy(0, setup, twoPlayers).requireReplay(1)

		assert.ErrorIs(t, dbtest.Revert(t, s.Store, "g", first), errAlone)
		_, err := s.Fork(ctx, "g", first, "fork")
		assert.ErrorIs(t, err, errAlone)
		_, err = s.Recover(ctx, "g", savepoint.RecoverOptions{To: first, DryRun: true})
		assert.ErrorIs(t, err, errAlone)

		_, err = s.Compact(ctx, "g", first)
		require.NoError(t, err)
		_, err = s.At(ctx, "g", savepoint.AtSeq(0))
		assert.ErrorIs(t, err, savepoint.ErrCompacted)
		s.deploy(0, setup, twoPlayers).requireReplay(1).stop()

		s.path = dbtest.Reimport(t, s.path, newRelease(0, setup, twoPlayers).kind)
		s.deploy(0, setup, twoPlayers).requireReplay(1)
	}
}

func TestStricterValidate_UndoIsRefused(t *testing.T) {
	s := newStudio(t).deploy(0).join().deploy(0, twoPlayers)
	err := dbtest.Revert(t, s.Store, "g", savepoint.BeforeLast())
	assert.ErrorIs(t, err, savepoint.ErrRefused)
	assert.ErrorIs(t, err, errAlone)
}
