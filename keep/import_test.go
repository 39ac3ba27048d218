//go:build slow

package keep_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/keep"
)

// During a rollback, a deletion follows a state of the older version. The command cannot migrate that
// state as the application does, so it must store no digest of it.
func TestImport_DeletionDuringARollback(t *testing.T) {
	const export = `{"kind":"game","id":"g","seq":1,"pos":1,"time":"2026-01-01T00:00:01Z","event":"_replaced","version":"1.1.0","reason":"saved","data":{"$map":{"$keep":{"version":"1.1.0"},"points":7}},"export_first":true}
{"kind":"game","id":"g","seq":2,"pos":2,"time":"2026-01-01T00:00:02Z","event":"_replaced","version":"1.0.0","reason":"migrated","data":{"$map":{"$keep":{"version":"1.1.0"},"points":7}}}
{"kind":"game","id":"g","seq":3,"pos":3,"time":"2026-01-01T00:00:03Z","event":"_deleted","version":"1.1.0","export_lines":3}
`
	path := tempFile(t)
	out, ok := commandOn(t, "import", path, export)
	require.True(t, ok, out)
	s := register(t, open(t, path, nil), keep.Kind[scoreV1]{Name: "game", Version: savepoint.V(1, 1, 0)})
	verified, err := s.Machines().Verify(t.Context(), "g")
	require.NoError(t, err)
	assert.Empty(t, verified.Divergences)
}
