package recorded_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/tests/internal/dbfile"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
)

// asLedger gives the kind the name that package dbfile looks for.
func asLedger(r *release) { r.kind.Name = "ledger" }

// compactedPastTag returns a game of 10 records whose log starts after record 6. A tagged snapshot
// remains at record 3.
func compactedPastTag(t *testing.T) *studio {
	s := newStudio(t).deploy(0, asLedger).join().roll(1)
	dbtest.Must(t)(s.Snapshot(t.Context(), "g", savepoint.Tag("kept")))
	dbtest.Must(t)(s.roll(7).Compact(t.Context(), "g", savepoint.AtSeq(6)))
	return s
}

func TestRecover_CompactedPointIsNoFailedAttempt(t *testing.T) {
	rep, err := compactedPastTag(t).Recover(t.Context(), "g", savepoint.RecoverOptions{To: savepoint.AtSeq(4)})
	require.ErrorIs(t, err, savepoint.ErrCompacted)
	require.Empty(t, rep.Tried)
}

func TestRecover_CompactedPointKeepsIntactRecords(t *testing.T) {
	s := compactedPastTag(t).stop()
	dbfile.CorruptValues(t, s.path, "events", "g", 10)
	o := savepoint.RecoverOptions{To: savepoint.AtSeq(4), Partial: true}
	rep, err := s.deploy(0, asLedger).Recover(t.Context(), "g", o)
	require.ErrorIs(t, err, savepoint.ErrCompacted, "%v", rep)
}
