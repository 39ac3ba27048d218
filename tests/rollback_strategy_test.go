package savepoint_test

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// Under SnapshotOnly a rollback reads no records, but it must count the ones from an earlier
// strategy.
func TestRollback_CountsMovesFromBeforeSnapshotOnly(t *testing.T) {
	at, k := somewhere(t), blitzKind(2)
	use(t, at, blitzKind(1), func(s *savepoint.Store[blitz]) { appendAll(t, s, "g", blitzMove{}) })
	use(t, at, k, func(s *savepoint.Store[blitz]) { appendAll(t, s, "g", blitzMove{}, blitzMove{}) })
	k.Strategy = savepoint.SnapshotOnly
	use(t, at, k, func(s *savepoint.Store[blitz]) {
		rep, _ := s.Migrate(t.Context(), savepoint.MigrateOptions{To: savepoint.V(1, 0, 0), Restore: true})
		require.NotNil(t, rep)
		var loss *savepoint.LossError
		require.ErrorAs(t, errors.Join(rep.Failed...), &loss)
		assert.EqualValues(t, 2, loss.Records)
		assert.Equal(t, 3, current(t, s, "g").Value.Moves)
	})
}
