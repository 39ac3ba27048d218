//go:build slow

package removal_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/internal/threshold"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

// A base among the records of an older version must be a stored snapshot. The result must not
// depend on whether the first segment contains one, so the test runs again with small segments.
func TestCompact_OlderRecordsInSegments(t *testing.T) {
	const name, small = "savepoint.segmentBytes", 256
	play := func(s *savepoint.Store[tally.State], moves int) {
		for range moves {
			dbtest.AppendAll(t, s, "p", tally.Added{N: 1, Slot: strings.Repeat("x", small/4)})
		}
	}
	older := tally.Plain()
	older.Strategy = savepoint.EventSourced
	newer := tally.V2(func(savepoint.Doc) {})
	newer.Strategy = savepoint.EventSourced

	at := dbtest.Somewhere(t)
	dbtest.Use(t, at, older, func(s *savepoint.Store[tally.State]) { play(s, 30) })
	dbtest.Use(t, at, newer, func(s *savepoint.Store[tally.State]) {
		play(s, 5)
		rep, err := s.Compact(t.Context(), "p", savepoint.AtSeq(34))
		require.NoError(t, err)
		require.EqualValues(t, 34, rep.Base)
	})

	if os.Getenv(threshold.Variable) != "" {
		return
	}
	canLower := func(th threshold.Threshold) bool { return th.Name == name && th.Lowest <= small }
	require.True(t, slices.ContainsFunc(threshold.All(), canLower), "%s cannot be lowered to %d", name, small)
	cmd := long.Self("-test.run=^" + t.Name() + "$")
	cmd.Env = append(os.Environ(), threshold.Variable+"="+threshold.Values{name: small}.String())
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "with small segments: %s", out)
}
