package operations_test

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/table"
)

// TestOptions_BadValues checks that negative and unknown values are rejected. The error names the
// field, and no file is created.
func TestOptions_BadValues(t *testing.T) {
	for field, o := range map[string]*savepoint.Options{
		"LockTimeout": {LockTimeout: -1}, "MaxEvent": {MaxEvent: -1}, "MaxState": {MaxState: -1}, "Queue": {Queue: -1},
		"QueueBytes": {QueueBytes: -1}, "trategy": {Strategy: 77}, "Cache": {Cache: savepoint.CacheOptions{Bytes: -1}},
		"VacuumAtOpen": {VacuumAtOpen: 50},
	} {
		path := filepath.Join(t.TempDir(), "game.db")
		_, err := savepoint.Open(path, o)
		dbtest.AssertError(t, err, nil, "savepoint: Options", field)
		assert.NoFileExists(t, path)
	}
}

// TestOptions_MustExist checks that MustExist does not create a missing file, and opens an existing
// one.
func TestOptions_MustExist(t *testing.T) {
	path := dbtest.Engines["file"](t)
	_, err := savepoint.Open(path, &savepoint.Options{MustExist: true})
	dbtest.AssertError(t, err, fs.ErrNotExist, path, "check the path")
	assert.NoFileExists(t, path)
	require.NoError(t, dbtest.Open(t, path, nil).Close())
	dbtest.Open(t, path, &savepoint.Options{MustExist: true})
}

// TestOptions_LoggerSilentByDefault checks that normal operation writes nothing to stdout, stderr
// or slog.Default, and only a few lines to the Logger if one is set.
func TestOptions_LoggerSilentByDefault(t *testing.T) {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	oldOut, oldErr := os.Stdout, os.Stderr
	os.Stdout, os.Stderr = w, w
	work := func(o *savepoint.Options) {
		db := dbtest.Open(t, dbtest.Engines["file"](t), o)
		s := table.Register(t, db)
		table.Begin(t, s, "g", 2)
		_, err := s.Recover(t.Context(), "g", savepoint.RecoverOptions{To: savepoint.AtSeq(1)})
		require.NoError(t, err)
		require.NoError(t, db.Close())
	}
	var byDefault bytes.Buffer
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(&byDefault, nil)))
	work(nil)
	os.Stdout, os.Stderr = oldOut, oldErr
	assert.Empty(t, byDefault.String())
	require.NoError(t, w.Close())
	said, err := io.ReadAll(r)
	require.NoError(t, err)
	assert.Empty(t, string(said))
	var log bytes.Buffer
	work(&savepoint.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	assert.Contains(t, log.String(), "machine recovered")
	assert.Contains(t, log.String(), `report="newly created; opening took `)
}

// TestOptions_Engine uses a file engine directly, and then passes it to savepoint.Open.
func TestOptions_Engine(t *testing.T) {
	path := filepath.Join(t.TempDir(), "test.db")
	eng, err := bolt.Open(path, nil)
	require.NoError(t, err)
	out := make([]engine.Result, 1)
	require.NoError(t, eng.Commit(context.Background(), []engine.Step{{Writes: []engine.Write{{Machine: "a", Seq: 1, Events: []engine.Event{{Bytes: []byte("e")}}, Head: []byte("h")}}}}, out))
	_, err = bolt.Open(path, &bolt.Options{LockTimeout: 1})
	require.ErrorIs(t, err, engine.ErrLocked)
	db, err := savepoint.Open("a name", &savepoint.Options{Engine: eng})
	require.NoError(t, err)
	assert.True(t, db.OpenReport().Created)
	require.NoError(t, db.Close())
	_, err = bolt.Open(path, &bolt.Options{LockTimeout: -1})
	require.ErrorContains(t, err, "LockTimeout")
	_, err = bolt.Open("", nil)
	require.ErrorContains(t, err, "path is empty")
	db, err = savepoint.Open(savepoint.Memory, nil)
	require.NoError(t, err)
	assert.Equal(t, engine.OpenReport{Clean: true}, db.OpenReport())
	require.NoError(t, db.Close())
}
