package cli_test

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keystore"
)

// TestWrite_NoBackup checks that a command that writes makes its change without starting the
// continuous backup that the server's settings configure.
func TestWrite_NoBackup(t *testing.T) {
	long.SkipOnWindows(t, "vacuums")
	t.Chdir(t.TempDir())
	require.NoError(t, os.Mkdir("backups", 0o700))
	t.Setenv("BACKUP_DIRECTORY", "backups")
	require.NoError(t, os.WriteFile("lines.jsonl", []byte(`{"id":"x","event":"update"}`), 0o600))
	for _, args := range []string{"import rooms.db lines.jsonl", "backup rooms.db copy.db", "adopt copy.db -yes", "fork rooms.db x y", "vacuum rooms.db", "purge rooms.db y -yes", "info rooms.db"} {
		code, out, errs := run(t, strings.Fields(args)...)
		require.Zero(t, code, "%s: %s", args, errs)
		if strings.HasPrefix(args, "info") {
			assert.Contains(t, out, "\nbackups   none in backups that can be restored")
		}
		left, err := os.ReadDir("backups")
		require.NoError(t, err)
		assert.Empty(t, left, args)
	}
}

// TestAdvice_KeyStore checks that reading an erasable machine without its key store names the flag.
func TestAdvice_KeyStore(t *testing.T) {
	t.Chdir(t.TempDir())
	db, err := savepoint.Open("rooms.db", &savepoint.Options{KeyStore: keystore.Dir(t.TempDir())})
	require.NoError(t, err)
	kind := document.Kind("room")
	kind.Erasable = true
	rooms, err := savepoint.Register(db, kind)
	require.NoError(t, err)
	_, err = rooms.Append(t.Context(), "lobby", document.Transition{To: "open"})
	require.NoError(t, err)
	require.NoError(t, db.Close())

	code, _, errs := run(t, "show", "rooms.db", "room/lobby")
	assert.NotZero(t, code)
	assert.Contains(t, errs, "-key-store")
}
