package cli_test

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/cli"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/engine/transfer"
)

// copies runs the command that cli.Copies creates, with files in a directory as its shards.
func copies(t *testing.T, shards string, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	open := func(_ context.Context, _, shard string, write bool) (transfer.Target, error) {
		return bolt.Open(filepath.Join(shards, shard), &bolt.Options{ReadOnly: !write})
	}
	var out, errs bytes.Buffer
	code = cli.Run(t.Context(), args, strings.NewReader(""), &out, &errs, cli.Name("savepoint-copy"), cli.Copies("test://server", open))
	return code, out.String(), errs.String()
}

// TestCopies copies the file of a running server to a shard and back, and then copies what has
// changed since.
func TestCopies(t *testing.T) {
	path, db, s := live(t, savepoint.Options{})
	shards, back := t.TempDir(), filepath.Join(t.TempDir(), "back.db")
	code, out, errs := copies(t, shards, path, "test://server", "-shard", "a")
	require.Zero(t, code, errs)
	assert.Contains(t, out, "copied 1 of 1 machine with 5 records and ")
	assert.Contains(t, errs, "savepoint-copy: a server has the file open: copying its current state\n")
	_, err := s.Append(t.Context(), "bob", won{1})
	require.NoError(t, err)
	require.NoError(t, db.Close())

	code, out, errs = copies(t, shards, path, "test://server", "-shard", "a")
	require.Zero(t, code, errs)
	assert.Contains(t, out, " of 2 machines with ")
	code, out, errs = copies(t, shards, "-shard", "a", "-json", path, "test://server")
	require.Zero(t, code, errs)
	var report struct {
		transfer.Report
		Digest string
	}
	require.NoError(t, json.Unmarshal([]byte(out), &report))
	assert.Equal(t, [3]int64{2, 0, 2}, [3]int64{report.Machines, report.Copied, report.Same})
	assert.Len(t, report.Digest, 64)
	code, out, errs = copies(t, shards, "test://server", back, "-shard", "a")
	require.Zero(t, code, errs)
	assert.Contains(t, out, "\nboth sides have the digest "+report.Digest+"\n")
	left, err := filepath.Glob(path + "*")
	require.NoError(t, err)
	assert.Equal(t, []string{path}, left)
}

// TestCopies_Refused checks that a usage error exits with 2 and a failure with 3, and that neither
// creates a file.
func TestCopies_Refused(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	for _, test := range []struct {
		args     string
		code     int
		wantText string
	}{
		{"", 2, "savepoint-copy: missing argument; usage: savepoint-copy <from> <to>\n  savepoint-copy -help\n"},
		{"a.db b.db", 2, "savepoint-copy: one of <from> and <to> must be a file, and the other a URL"},
		{"test://a test://b", 2, "savepoint-copy: one of <from> and <to> must be a file, and the other a URL"},
		{"a.db test://b c", 2, "savepoint-copy: too many arguments"},
		{"a.db test://b -x", 2, "savepoint-copy: unknown flag -x\n"},
		{"no.db test://b", 3, "no.db"},
		{"test://a new.db -shard no", 3, "no"},
	} {
		code, out, errs := copies(t, dir, strings.Fields(test.args)...)
		assert.Equal(t, test.code, code, test.args)
		assert.Contains(t, errs, test.wantText)
		assert.Empty(t, out)
	}
	code, out, _ := copies(t, dir, "-help")
	assert.Zero(t, code)
	assert.Contains(t, out, "usage: savepoint-copy [flags] <from> <to>\n")
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	assert.Empty(t, left)
}

// TestCopies_Swapped checks that a rejected file keeps every byte, and that -overwrite replaces it.
func TestCopies_Swapped(t *testing.T) {
	path, db, s := live(t, savepoint.Options{})
	shards := t.TempDir()
	code, _, errs := copies(t, shards, path, "test://server", "-shard", "a")
	require.Zero(t, code, errs)
	_, err := s.Append(t.Context(), "bob", won{1})
	require.NoError(t, err)
	require.NoError(t, db.Close())
	before, err := os.ReadFile(path)
	require.NoError(t, err)

	code, _, errs = copies(t, shards, "test://server", path, "-shard", "a")
	assert.Equal(t, 3, code)
	assert.Contains(t, errs, "the target has 2 machines, and the source has 1")
	assert.Contains(t, errs, "-overwrite")
	assert.NotContains(t, errs, "incomplete")
	after, err := os.ReadFile(path)
	require.NoError(t, err)
	assert.True(t, bytes.Equal(before, after), "the file has changed")

	code, out, errs := copies(t, shards, "test://server", path, "-shard", "a", "-overwrite")
	require.Zero(t, code, errs)
	assert.Contains(t, out, "removed 1\nboth sides have the digest")
	code, out, errs = copies(t, shards, "test://server", path, "-shard", "a")
	require.Zero(t, code, errs)
	assert.Contains(t, out, "copied 0 of 1 machine")
}

// TestCopies_OlderBackup checks that a backup of the source cannot bring removed records back.
func TestCopies_OlderBackup(t *testing.T) {
	for _, removal := range []string{"purged", "compacted"} {
		path, db, s := live(t, savepoint.Options{})
		shards, older := t.TempDir(), filepath.Join(t.TempDir(), "older.db")
		_, err := s.Append(t.Context(), "bob", won{1})
		require.NoError(t, err)
		_, err = db.BackupFile(t.Context(), older)
		require.NoError(t, err)
		if removal == "purged" {
			err = s.Purge(t.Context(), "bob")
		} else {
			_, err = s.Compact(t.Context(), "bob", savepoint.AtSeq(1))
		}
		require.NoError(t, err)
		require.NoError(t, db.Close())
		code, _, errs := copies(t, shards, path, "test://server", "-shard", "a")
		require.Zero(t, code, errs)
		code, _, errs = copies(t, shards, older, "test://server", "-shard", "a")
		assert.Equal(t, 3, code)
		assert.Contains(t, errs, removal)
	}
}

// The advice for a corrupt file must not point to help that this program lacks.
func TestCopies_CorruptFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "games.db")
	require.NoError(t, os.WriteFile(path, make([]byte, 1<<20), 0o600))
	code, _, errs := copies(t, t.TempDir(), path, "test://server", "-shard", "a")
	assert.Equal(t, 3, code)
	assert.Contains(t, errs, "see: savepoint help salvage")
}
