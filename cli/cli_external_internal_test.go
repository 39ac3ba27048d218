package cli

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// A base that an earlier release has compacted may never have had a segment, so it gets a warning
// only.
func TestExternal_UnmarkedBase(t *testing.T) {
	k := externalCheck{archive: archive.Dir(t.TempDir())}
	l, err := k.segments(t.Context(), nil, &lack{Kind: "room", ID: "ann"}, &record.Snapshot{Seq: 4, Reason: record.SnapshotCompacted})
	require.NoError(t, err)
	var x external
	x.add([]lack{*l})
	assert.NoError(t, x.verdict())
	assert.Equal(t, []string{"1 machine " + notMarked + ": room/ann"}, x.Unchecked)
}
