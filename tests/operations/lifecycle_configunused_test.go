//go:build slow

package operations_test

import (
	"bytes"
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/keystore"
	"github.com/liap-tui/savepoint/mirror"
	"github.com/liap-tui/savepoint/savepointtest"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

const unusedText = " is set but not used"

// logOfOpen opens and closes a database, and returns its warnings.
func logOfOpen(t *testing.T, path string, o savepoint.Options) string {
	t.Helper()
	var log bytes.Buffer
	o.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	require.NoError(t, dbtest.Open(t, path, &o).Close())
	return log.String()
}

func TestOpen_UnusedVariable(t *testing.T) {
	url := func() string { return "file:///" + strings.TrimPrefix(filepath.ToSlash(t.TempDir()), "/") }
	for variable, c := range map[string]struct {
		value  string
		inCode savepoint.Options
	}{
		"BACKUP_URL":          {url(), savepoint.Options{Backup: backup.Options{Directory: t.TempDir()}}},
		"BACKUP_DIRECTORY":    {t.TempDir(), savepoint.Options{Backup: backup.Options{URL: url()}}},
		"SNAPSHOT_STORES":     {t.TempDir(), savepoint.Options{Mirrors: []mirror.Mirror{mirror.Dir(t.TempDir())}}},
		"ENCRYPTION_KEY_FILE": {dbtest.KeyFile(t, 1), savepoint.Options{Encryption: encryption.File(dbtest.KeyFile(t, 1))}},
		"KEY_STORE_URL":       {url(), savepoint.Options{KeyStore: keystore.Dir(t.TempDir())}},
	} {
		t.Run(variable, func(t *testing.T) {
			long.Sample(t, variable == "BACKUP_URL")
			t.Setenv(variable, c.value)
			path := dbtest.NewPath(t)
			plain, err := bolt.Open(dbtest.NewPath(t), nil)
			require.NoError(t, err)
			for _, log := range []string{
				logOfOpen(t, path, savepoint.Options{}),
				logOfOpen(t, savepoint.Memory, savepoint.Options{}),
				logOfOpen(t, "shard", savepoint.Options{Engine: memory.New()}),
				logOfOpen(t, "bolt", savepoint.Options{Engine: plain}),
			} {
				assert.Equal(t, 1, strings.Count(log, unusedText), log)
				assert.Contains(t, log, unusedText+`" variable=`+variable)
				assert.Contains(t, log, "savepoint.FromEnv")
				assert.NotContains(t, log, c.value)
			}

			assert.NotContains(t, logOfOpen(t, path, savepoint.Options{ReadOnly: true}), unusedText, "read-only")
			assert.NotContains(t, logOfOpen(t, dbtest.NewPath(t), c.inCode), unusedText, "configured in code")
			o, err := savepoint.FromEnv(nil)
			require.NoError(t, err)
			assert.NotContains(t, logOfOpen(t, dbtest.NewPath(t), *o), unusedText, "read")
			o.Backup, o.Mirrors, o.Encryption, o.KeyStoreURL = backup.Options{}, nil, nil, ""
			assert.NotContains(t, logOfOpen(t, path, *o), unusedText, "read and cleared")
		})
	}
}

func TestOpen_UnusedVariable_EncryptedEngine(t *testing.T) {
	keys := dbtest.KeyFile(t, 1)
	t.Setenv("ENCRYPTION_KEY_FILE", keys)
	e, err := bolt.Open(dbtest.NewPath(t), &bolt.Options{Keys: encryption.File(keys)})
	require.NoError(t, err)
	assert.NotContains(t, logOfOpen(t, "bolt", savepoint.Options{Engine: e}), unusedText)
}

func TestOpen_UnusedVariable_DefaultLogger(t *testing.T) {
	t.Setenv("BACKUP_DIRECTORY", t.TempDir())
	var log bytes.Buffer
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(&log, nil)))
	k := tally.Plain()
	delete(k.Events, "turned")
	savepointtest.Exercise(t, k, func(ctx context.Context, s *savepoint.Store[tally.State], id string) error {
		_, err := s.Append(ctx, id, tally.Added{N: 1})
		return err
	})
	assert.Empty(t, log.String(), "the library's own temporary database")
	require.NoError(t, dbtest.Open(t, dbtest.NewPath(t), nil).Close())
	assert.Contains(t, log.String(), unusedText+`" variable=BACKUP_DIRECTORY`)
}
