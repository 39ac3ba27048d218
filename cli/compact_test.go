package cli_test

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/report"
)

func TestCompact_UndoOnARunningServer(t *testing.T) {
	t.Parallel()
	o := savepoint.Options{Archive: archive.Dir(t.TempDir()), Retention: savepoint.RetentionPolicy{MaxRecords: 1}, RetainEvery: -1}
	path, db, s := live(t, o)
	must(s.Compact(t.Context(), "ann", savepoint.AtSeq(3)))

	var rep report.Compact
	require.NoError(t, json.Unmarshal([]byte(good(t, "compact", path, "ann", "-undo", "-json")), &rep))
	assert.Equal(t, 3, rep.Records)
	assert.Zero(t, rep.Base)

	must(db.Retain(t.Context())) // It must leave the operator time to look at them.
	assert.Contains(t, good(t, "show", path, "ann", "-at", "1", "-json"), `"state":{"Points":2}`)
}
