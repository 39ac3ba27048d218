package removal_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// After a rollback, an undo copies a state without the fields that the previous release lacks. In an
// imported game that is no sign of a changed rule, but a difference in another field still is.
func TestRules_ImportOfAnUndoThatLacksAField(t *testing.T) {
	t.Parallel()
	from := dartsPath(t)
	dbtest.WithKind(t, from, savepoint.Options{Logger: slog.New(slog.DiscardHandler)}, firstDarts, func(s *savepoint.Store[darts]) {
		throwDarts(t, s, "g", 3, throw{})
		_, err := s.Recover(t.Context(), "g", savepoint.RecoverOptions{To: savepoint.BeforeLast()})
		require.NoError(t, err)
	})
	lines := exportDarts(t, from, firstDarts)
	require.Contains(t, lines, `"Leg":2,`)
	lines = strings.ReplaceAll(lines, `"Leg":2,`, "")

	path, _ := importDarts(t, lines, firstDarts)
	serveDarts(t, path, firstDarts, nil, func(s *savepoint.Store[darts]) {
		st, err := s.At(t.Context(), "g", savepoint.AtSeq(2))
		require.NoError(t, err)
		assert.Equal(t, darts{Score: 2, Leg: 2, Status: "Annabel has 2"}, st.Value)
		assertNoFault(t, s, "g")
	})

	changed := dartsKind(1, tenfoldThrow{})
	path, _ = importDarts(t, lines, changed)
	serveDarts(t, path, changed, nil, func(s *savepoint.Store[darts]) {
		_, err := s.At(t.Context(), "g", savepoint.AtSeq(2))
		assert.ErrorIs(t, err, savepoint.ErrNoPoint)
	})
}

// The digest of such a copy covers the state that a load gives, which has the field.
func TestRules_ImportedCopyThatLacksAFieldMatchesItsDigest(t *testing.T) {
	t.Parallel()
	from, k := dartsPath(t), firstDarts
	k.Strategy = savepoint.EventSourced // No snapshot takes the place of the digest.
	dbtest.WithKind(t, from, savepoint.Options{Logger: slog.New(slog.DiscardHandler)}, k, func(s *savepoint.Store[darts]) {
		throwDarts(t, s, "g", 3, throw{})
		_, err := s.Update(t.Context(), "g", func(m *savepoint.Machine[darts]) error { return m.RevertTo(savepoint.BeforeLast()) })
		require.NoError(t, err)
	})
	lines := exportDarts(t, from, k)
	require.Contains(t, lines, `"Over":false,"Score":2`)
	path, _ := importDarts(t, strings.Replace(lines, `"Over":false,"Score":2`, `"Score":2`, 1), k)
	serveDarts(t, path, k, nil, func(s *savepoint.Store[darts]) {
		assertNoFault(t, s, "g")
		require.NoError(t, forgetThrower(t, s, "g"))
		assertNoFault(t, s, "g")
	})
}
