package savepoint

import (
	"context"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/remote/mirrors"
	"github.com/liap-tui/savepoint/internal/remote/offsite"
	"github.com/liap-tui/savepoint/internal/remote/ownership"
	"github.com/liap-tui/savepoint/internal/remote/sealing"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/storage/erasure"
	"github.com/liap-tui/savepoint/internal/succession"
)

// This file connects a database to what it keeps outside its file: the continuous backup, the
// archive, the key store and the mirrors.

// locateOutside sets db.backup, and the key store, the archive and the backup's target that the
// options name by URL. It restores the file if it is missing.
func (db *DB) locateOutside(ctx context.Context) error {
	o := &db.opt
	if o.KeyStore != nil {
		o.KeyStoreURL = ""
	}
	env := offsite.Env{
		Options: &o.Backup, KeyStoreURL: o.KeyStoreURL, Encryption: o.Encryption, Rate: o.BackupRate,
		LockTimeout: o.LockTimeout, ReadOnly: o.ReadOnly, Predecessor: succession.Arriving(ctx), Tasks: db.tasks, Log: db.log,
	}
	if db.path != Memory {
		env.Path = db.path
	}
	db.backup = offsite.NewBackup(env)
	return db.backup.Locate(ctx, &o.KeyStore, &o.Archive)
}

// joinOutside checks that the open file may continue its backup, and finds out which data outside
// the file belongs to it.
func (db *DB) joinOutside(ctx context.Context) (err error) {
	id := &db.report.Identity
	if id.Backup && db.report.ReadOnly == nil && db.writable() == nil {
		db.projections.RecordRestore(db.background)
		offsite.NoteChosen(db.background, db.notes, id.Left)
	}
	file := offsite.File{ID: id.ID, History: engine.History{Eras: db.eras, Last: db.lastPos}, Chosen: id.Made}
	if db.opt.AcceptLostPages || db.opt.AdoptCopy {
		file.Chosen = time.Now()
	}
	if err := db.backup.Join(ctx, db.notes, file); err != nil {
		return err
	}
	if db.opt.Archive != nil || len(db.opt.Mirrors) > 0 {
		if db.outside, err = sealing.New(db.opt.Encryption); err != nil {
			return err
		}
	}
	db.readClaim()
	if !db.opt.ReadOnly && db.opt.Engine == nil && !bridge.IsScratch(ctx) {
		db.backup.CheckRecorded(db.background, db.notes)
	}
	if file, ok := contract.As[interface{ VacuumAtRest(int64, func()) }](db.eng); ok && db.opt.Engine == nil && !db.file.Mounted() {
		file.VacuumAtRest(db.opt.BackupRate, db.claimNewFile)
	}
	db.mirrors, err = mirrors.Open(db.background, db.opt.Mirrors, mirrors.Env{
		Notes: db.notes, Claim: &db.claim.Claim, Seal: db.sealSnapshot, Writable: db.writable, ReadOnly: db.opt.ReadOnly,
	})
	db.sources = db.openSources()
	return err
}

// readClaim sets db.claim, if the database keeps data in a key store, an archive or a mirror.
func (db *DB) readClaim() {
	db.claim.OnlyUser = db.opt.OnlyUser
	if db.opt.KeyStore == nil && db.opt.Archive == nil && len(db.opt.Mirrors) == 0 {
		return
	}
	ctx := db.background
	opening := ownership.Opening{
		ReadOnly:  db.opt.ReadOnly,
		Inherited: func() ([4]byte, bool) { return db.backup.InheritedTag(ctx, db.notes) },
		HasMachines: func() (found bool, err error) {
			err = db.eng.Scan(ctx, "", "", 1, func(string, engine.Head) error { found = true; return nil })
			return found, err
		},
	}
	if db.opt.Engine == nil && db.path != Memory {
		opening.Place = ownership.PlaceOf(db.path)
	}
	err := db.claim.Load(ctx, db.notes, opening)
	if err == nil {
		err = db.backup.NoteLocations(ctx, db.notes, db.claim.Tag)
	}
	if err != nil {
		db.claim.Other = "another database"
		db.log.Warn("cannot record which data in the key store, archive and mirrors belongs to this database, so Purge will not delete the data that is already stored there", "error", err)
	}
	db.claimKeys()
}

// claimKeys tells the erasure layer, if there is one, which keys belong to this database.
func (db *DB) claimKeys() {
	if db.erasure != nil {
		db.erasure.Belong(erasure.Owner{Tag: db.claim.Tag, Refuses: db.claim.MayBelongToOthers})
	}
}

// claimNewFile is called after a vacuum has replaced the database's file. After an automatic
// vacuum, the engine holds up backups and its own Close until claimNewFile returns. Waiting for a
// commit is safe, because commits wait for neither.
func (db *DB) claimNewFile() {
	if err := db.claim.ClaimNewFile(context.Background(), db.notes); err != nil {
		db.log.Warn("cannot record that the file written by Vacuum is the original database: do not move it before it is next opened, or Purge will treat it as a copy and leave its data in the key store, archive and mirrors", "path", db.path, "error", err)
	}
}

// openSources returns the sources in the order in which a rebuild tries them. This is the only
// place where a new source has to be added. Ordinary loads use the sources too, so a slow source
// should respond only on request; see offsite.OnRequest.
func (db *DB) openSources() (all []source) {
	for _, m := range db.mirrors.Sources() {
		all = append(all, m)
	}
	open := func(path string) (engine.Engine, error) {
		return openFile(path, &Options{ReadOnly: true, Encryption: db.opt.Encryption}, nil)
	}
	if s := db.backup.Source(open, db.erasure); s != nil {
		all = append(all, s)
	}
	return all
}
