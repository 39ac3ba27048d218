//go:build slow

package removal_test

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/test/long"
	"github.com/liap-tui/savepoint/tests/internal/dbtest"
	"github.com/liap-tui/savepoint/tests/internal/tally"
)

func backupURL(t *testing.T) string { return "file://" + filepath.ToSlash(t.TempDir()) }

// Each way to remove the records of a running game, with each way to configure an archive or none.
func TestDefaultArchive_ReceivesAllRemovedRecords(t *testing.T) {
	for name, c := range map[string]struct {
		set      func(t *testing.T, o *savepoint.Options, path string)
		archives bool
	}{
		"ArchiveAfter": {func(_ *testing.T, o *savepoint.Options, _ string) { o.Retention.ArchiveAfter = day }, true},
		"Backup.URL":   {func(t *testing.T, o *savepoint.Options, _ string) { o.Backup.URL = backupURL(t) }, true},
		"both": {func(t *testing.T, o *savepoint.Options, _ string) {
			o.Retention.ArchiveAfter, o.Backup.URL = day, backupURL(t)
		}, true},
		"Backup.Target": {func(t *testing.T, o *savepoint.Options, _ string) {
			o.Backup.Target = dbtest.Succeeds[backup.Target](t)(backup.At(backupURL(t)))
		}, false},
		"a leftover directory": {func(t *testing.T, _ *savepoint.Options, path string) {
			require.NoError(t, os.Mkdir(path+".archive", 0o700))
		}, false},
	} {
		for limit, p := range map[string]savepoint.RetentionPolicy{
			"MaxRecords": {MaxRecords: 5}, "MaxBytes": {MaxBytes: 200}, "MaxAge": {MaxAge: 1}, "Compact": {},
		} {
			t.Run(name+","+limit, func(t *testing.T) {
				long.OneIn(t, 4)
				path, o := dbtest.NewPath(t), savepoint.Options{Retention: p, RetainEvery: -1, Journal: -1}
				c.set(t, &o, path)
				s := dbtest.OpenKind(t, path, o, tally.Plain())
				tally.Add(t, s, "g", 20)
				if limit == "Compact" {
					dbtest.Must(t)(s.Compact(t.Context(), "g", savepoint.AtSeq(15)))
				}
				for range 2 {
					dbtest.Must(t)(s.DB().Retain(t.Context()))
				}
				require.Less(t, dbtest.CountRecords(t, s, "g"), 20)
				_, err := s.Unarchive(t.Context(), "g")
				if !c.archives {
					require.Error(t, err)
					return
				}
				require.NoError(t, err)
				assert.Equal(t, 20, dbtest.CountRecords(t, s, "g"))
			})
		}
	}
}

func TestDefaultArchive_WarnsOfSurprises(t *testing.T) {
	maxAge := savepoint.RetentionPolicy{MaxAge: 30 * day}
	both := savepoint.RetentionPolicy{MaxAge: 30 * day, ArchiveAfter: time.Hour}
	atURL := func() backup.Options { return backup.Options{URL: backupURL(t)} }
	for name, c := range map[string]struct {
		o    savepoint.Options
		want string
	}{
		"MaxAge":                  {savepoint.Options{Retention: maxAge}, ""},
		"MaxAge and a backup":     {savepoint.Options{Retention: maxAge, Backup: atURL()}, ""},
		"with ArchiveAfter":       {savepoint.Options{Retention: both, Backup: atURL()}, ""},
		"with an archive":         {savepoint.Options{Retention: maxAge, Backup: atURL(), Archive: archive.Dir(t.TempDir())}, ""},
		"ArchiveAfter and Engine": {savepoint.Options{Retention: both, Engine: memory.New()}, "has no default archive"},
		"no other limit":          {savepoint.Options{Retention: savepoint.RetentionPolicy{ArchiveAfter: time.Hour}, Engine: memory.New()}, "has no default archive"},
	} {
		t.Run(name, func(t *testing.T) {
			var log bytes.Buffer
			c.o.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
			dbtest.WithKind(t, dbtest.NewPath(t), c.o, tally.Plain(), func(*savepoint.Store[tally.State]) {})
			if c.want == "" {
				assert.NotContains(t, log.String(), "Retention")
			} else {
				assert.Contains(t, log.String(), c.want)
			}
		})
	}
}
