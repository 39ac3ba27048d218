package recorded_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
)

// These files do not say that their kind has accepted the default, so only the games can tell
// whether it has stored unrecorded moves.

func TestDefault_AfterSnapshotOnly(t *testing.T) {
	withoutLog := func(r *release) { r.kind.Strategy = savepoint.SnapshotOnly }
	s := newStudio(t).deploy(0, unrecorded, withoutLog).join().roll(2)
	imported := s.exportInto(s.exportText(), 0, unrecorded, withoutLog)
	require.NoError(t, imported.refusal(byDefault))
	require.NoError(t, s.refusal(byDefault))
	s.deploy(0, byDefault).roll(2).crash().deploy(0, byDefault, withRule(times(7))).requireReplay(5)
}

func TestDefault_AfterCompaction(t *testing.T) {
	s := newStudio(t).deploy(0, unrecorded).join().roll(2)
	_, err := s.Compact(t.Context(), "g", savepoint.Latest())
	require.NoError(t, err)
	require.ErrorContains(t, s.refusal(byDefault), "set Kind.Recorded, or set Kind.Unrecorded")
}
