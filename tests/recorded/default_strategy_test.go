package recorded_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/bridge"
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

// An extract omits deleted games, but its rehearsal must foresee what Register finds in them.
func TestDefault_OnExtractWithoutGames(t *testing.T) {
	s := newStudio(t).deploy(0, unrecorded).join().roll(2)
	_, err := s.Delete(t.Context(), "g")
	require.NoError(t, err)
	extract := newStudio(t)
	require.NoError(t, bridge.Of(s.DB()).Extract(t.Context(), extract.path))
	db, err := savepoint.Open(extract.path, &savepoint.Options{ReadOnly: true})
	require.NoError(t, err)
	defer db.Close()
	_, err = savepoint.Register(db, newRelease(0, byDefault).kind)
	require.ErrorContains(t, err, "Kind.Unrecorded")
	require.ErrorContains(t, s.refusal(byDefault), "Kind.Unrecorded")
}
