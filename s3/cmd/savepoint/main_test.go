package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/document"
	"github.com/liap-tui/savepoint/s3/internal/miniotest"
)

// asCommand is the environment variable that makes the test binary run the command.
const asCommand = "SAVEPOINT_TEST_COMMAND"

func TestMain(m *testing.M) {
	if os.Getenv(asCommand) != "" {
		main()
		return
	}
	m.Run()
}

func TestCommand_RestoresFromABucket(t *testing.T) {
	s := miniotest.Start(t)
	s.CreateBucket(t, "studio")
	s.Setenv(t)
	dir, url := t.TempDir(), s.URL("studio/games")
	run := func(status int, args ...string) string {
		t.Helper()
		cmd := exec.Command(os.Args[0], args...)
		cmd.Env = append(s.Environ(), asCommand+"=1")
		output, _ := cmd.CombinedOutput() // the status is checked instead
		require.Equal(t, status, cmd.ProcessState.ExitCode(), "%s", output)
		return string(output)
	}
	restored := filepath.Join(dir, "restored.db")
	run(4, "restore", restored, "-from", url)
	assert.Contains(t, run(3, "restore", restored, "-from", s.URL("absent/games")), `the bucket "absent" does not exist`)
	assert.NoFileExists(t, restored)

	db, err := savepoint.Open(filepath.Join(dir, "games.db"), &savepoint.Options{Backup: backup.Options{URL: url}})
	require.NoError(t, err)
	defer db.Close()
	games, err := savepoint.Register(db, document.Kind("games"))
	require.NoError(t, err)
	_, err = games.Append(t.Context(), "game-17", document.Update{Set: map[string]any{"move": 1}})
	require.NoError(t, err)
	require.NoError(t, db.Close())

	run(0, "restore", restored, "-from", url)
	assert.Contains(t, run(0, "ls", restored, "games"), "game-17")
}
