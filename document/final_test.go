package document_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/document"
)

// A command without the application's kind registers one that has no final phases.
func TestCommand_KeepsStoredFinal(t *testing.T) {
	path := filepath.Join(t.TempDir(), "games.db")
	db, err := savepoint.Open(path, nil)
	require.NoError(t, err)
	defer db.Close()
	kind := document.Kind("room")
	kind.Final = []string{"over"}
	rooms, err := savepoint.Register(db, kind)
	require.NoError(t, err)
	_, err = rooms.Append(t.Context(), "a", document.Transition{To: "over"})
	require.NoError(t, err)
	require.NoError(t, db.Close())

	line := strings.NewReader(`{"kind":"room","id":"b","event":"transition","data":{"To":"over"}}`)
	var out strings.Builder
	require.Zero(t, cli.Run(t.Context(), []string{"import", path, "-"}, line, &out, &out), "%s", &out)

	retired, err := savepoint.Open(path, &savepoint.Options{ReadOnly: true})
	require.NoError(t, err)
	defer retired.Close()
	require.NoError(t, retired.Rehearse(t.Context()))
}
