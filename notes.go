package savepoint

import "github.com/liap-tui/savepoint/internal/notes"

// openNotes sets db.notes.
func (db *DB) openNotes() {
	db.notes = notes.Store{Log: db.log, Engine: notes.BetweenCommits{
		Engine: db.eng, Commits: &db.storing, MayWait: db.callbacks.CheckAlone,
		Checkpoint: func() (await func()) {
			if file := db.fileEngine(); file != nil {
				return file.RunningCheckpoint()
			}
			return nil
		},
	}}
}
