package savepoint

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/internal/contract"
	"github.com/liap-tui/savepoint/internal/notes"
	"github.com/liap-tui/savepoint/internal/record"
	"github.com/liap-tui/savepoint/internal/sealing"
)

// readNotes reads the metadata that earlier processes stored.
func (db *DB) readNotes(ctx context.Context) error {
	if err := db.readEras(); err != nil {
		return fmt.Errorf("read the metadata that identifies the database's history of record positions: %w", err)
	}
	if db.report.Identity.Backup && db.report.ReadOnly == nil && db.writable() == nil {
		db.projections.RecordRestore(db.background)
		db.noteChosen(db.background)
	}
	if err := db.joinBackup(ctx); err != nil {
		return err
	}
	if db.opt.Archive != nil || len(db.opt.Mirrors) > 0 {
		var err error
		if db.outside, err = sealing.New(db.opt.Encryption); err != nil {
			return err
		}
	}
	db.readClaim()
	if file, ok := contract.As[interface{ VacuumAtRest(int64, func()) }](db.eng); ok && db.opt.Engine == nil {
		file.VacuumAtRest(db.opt.BackupRate, db.claimNewFile)
	}
	return db.openMirrors()
}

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

func (db *DB) setNote(ctx context.Context, name string, value []byte) error {
	return db.notes.Engine.SetNote(ctx, name, value)
}

func (db *DB) swapNote(ctx context.Context, name string, old, value []byte) (bool, error) {
	return db.notes.Engine.SwapNote(ctx, name, old, value)
}

// Notes are the few values that the database stores in addition to its machines. Package kindnote
// and projectionnotes.go define further names.
const (
	noteAges        = record.NoteAges        // the ages of records; see package ages
	noteKinds       = record.NoteKinds       // the last number assigned to a kind
	noteFeed        = record.NoteFeed        // the position of a feed reader, by name
	noteMirrors     = record.NoteMirrors     // the purged machines that a mirror may still have
	noteChosen      = record.NoteChosen      // when the file was restored, in RFC 3339; see offsite.File
	noteBackupURL   = record.NoteBackupURL   // the location of the backup to which the claim belongs
	noteKeyStoreURL = record.NoteKeyStoreURL // the location of the key store
	noteClaim       = record.NoteOutside     // the data outside the file that the database owns; see package ownership
)
