//go:build slow

package inspect_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/inspect"
)

// TestMachines_CorruptLatestRecord checks that a machine whose latest record is corrupt is listed
// once. The cursor "record:" selects the search that a large database gets, through the records.
func TestMachines_CorruptLatestRecord(t *testing.T) {
	const reason = "Qz7#vX1!kP"
	path := filepath.Join(t.TempDir(), "a.db")
	db, s := tablesIn(t, path)
	bet(t, s, "intact", 2)
	bet(t, s, "corrupt", 2)
	_, err := s.Append(t.Context(), "corrupt", Bet{1}, savepoint.Because(reason))
	require.NoError(t, err)
	require.NoError(t, db.Close())
	file, err := os.ReadFile(path)
	require.NoError(t, err)
	require.True(t, bytes.Contains(file, []byte(reason)))
	require.NoError(t, os.WriteFile(path, bytes.ReplaceAll(file, []byte(reason), make([]byte, len(reason))), 0o600))

	db, _ = tablesIn(t, path)
	h := inspect.Handler(db, inspect.Options{})
	list := func(query ...string) (ids []string) {
		for _, m := range decodeResponse[struct{ Machines []struct{ ID string } }](t, get(h, "machines", query...)).Machines {
			ids = append(ids, m.ID)
		}
		return ids
	}
	for _, cursor := range []string{"", "record:"} {
		assert.Equal(t, []string{"corrupt", "intact"}, list("next", cursor), "cursor %q", cursor)
		assert.Empty(t, list("next", cursor, "phase", "over"), "cursor %q", cursor)
	}
}
