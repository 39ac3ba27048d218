package handover

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint"
)

func TestLogBackup(t *testing.T) {
	var toStore, toDirectory, unescaped savepoint.Options
	unescaped.Backup.URL = "s3://key:secret?1@studio/games"
	toStore.Backup.URL = "s3://key:secret@studio/games?endpoint=https://store.example&region=auto&token=secret"
	toDirectory.Backup.Directory = "/mnt/copies"
	for db, want := range map[*savepoint.Options]string{
		nil:          "no backup",
		{}:           "no backup",
		&toStore:     "studio/games?endpoint=https://store.example&region=auto",
		&unescaped:   "studio/games",
		&toDirectory: "directory=/mnt/copies",
	} {
		var log strings.Builder
		(&Options{DB: db, Logger: slog.New(slog.NewTextHandler(&log, nil))}).logBackup()
		assert.Contains(t, log.String(), want)
		assert.NotContains(t, log.String(), "secret")
	}
}
