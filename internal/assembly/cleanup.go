package assembly

import (
	"context"
	"errors"

	"github.com/liap-tui/savepoint/internal/bolt/system"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/service/cleanup"
)

// openCleaner sets db.Cleaner, if the database is in a file that it can write.
func openCleaner(db *core.DB) {
	file := db.FileEngine()
	if file == nil || db.Options.ReadOnly || db.OpenReport.ReadOnly != nil {
		return
	}
	env := cleanup.Env{
		File:     file,
		Tasks:    db.Tasks,
		Log:      db.Log,
		Rate:     db.Options.BackupRate,
		Replaced: db.ClaimNewFile,
		Rekey: func(ctx context.Context) error {
			_, err := Rekey(ctx, db)
			return err
		},
	}
	if !system.Replaceable {
		env.Irreplaceable = errors.New(`this system cannot replace an open file: stop the server, and replace the file with the result of the command "backup"`)
	} else if db.HasFile() {
		env.Irreplaceable = db.File.CheckReplaceable()
	}
	db.Cleaner = cleanup.New(env)
}
