package assembly

import (
	"context"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/config"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/erasure/shredding"
	"github.com/liap-tui/savepoint/internal/remote/mirrors"
	"github.com/liap-tui/savepoint/internal/remote/offsite"
	"github.com/liap-tui/savepoint/internal/remote/ownership"
	"github.com/liap-tui/savepoint/internal/remote/sealing"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/succession"
)

// This file connects a database to what it keeps outside its file: the continuous backup, the
// archive, the key store and the mirrors.

// locateOutside sets db.Backup, and the key store, the archive and the backup's target that the
// options name by URL. It restores the file if it is missing.
func locateOutside(ctx context.Context, db *core.DB) error {
	o := &db.Options
	if o.KeyStore != nil {
		o.KeyStoreURL = ""
	}
	env := offsite.Env{
		Options:     &o.Backup,
		KeyStoreURL: o.KeyStoreURL,
		Encryption:  o.Encryption,
		Rate:        o.BackupRate,
		LockTimeout: o.LockTimeout,
		ReadOnly:    o.ReadOnly,
		Predecessor: succession.Arriving(ctx),
		Settled:     succession.Settled(ctx),
		Returning:   succession.Returning(ctx),
		Tasks:       db.Tasks,
		Log:         db.Log,
	}
	if db.Path != savepoint.Memory {
		env.Path = db.Path
	}
	db.Backup = offsite.NewBackup(env)
	return db.Backup.Locate(ctx, &o.KeyStore, &o.Archive)
}

// joinOutside checks that the open file may continue its backup, and finds out which data outside
// the file belongs to it.
func joinOutside(ctx context.Context, db *core.DB) (err error) {
	id := &db.OpenReport.Identity
	if id.Backup && db.OpenReport.ReadOnly == nil && db.Writable() == nil {
		db.Projections.RecordRestore(db.Background)
		offsite.NoteChosen(db.Background, db.Notes, id.Left)
	}
	// This comes first, because no later Open can tell. A backup in the original's place is a restore.
	if id.Copied && !id.Backup && db.OpenReport.ReadOnly == nil && db.Writable() == nil {
		if err := ownership.NoteCopied(db.Background, db.Notes); err != nil {
			return err
		}
	}
	if db.HasFile() && !db.Options.ReadOnly && exchange.NeedsBackup(ctx) {
		if err := db.Backup.RequireRecorded(db.Background, db.Notes); err != nil {
			return err
		}
	}
	file := offsite.File{
		ID:      id.ID,
		History: engine.History{Eras: db.Eras, Last: db.PosAtOpen},
		Chosen:  id.Made,
	}
	if db.Options.AcceptLostPages || db.Options.AdoptCopy {
		file.Chosen = time.Now()
	}
	if err := db.Backup.Join(ctx, db.Notes, file); err != nil {
		return err
	}
	if db.Options.Archive != nil || len(db.Options.Mirrors) > 0 {
		if db.OutsideKeys, err = sealing.New(db.Options.Encryption); err != nil {
			return err
		}
	}
	readClaim(db)
	if !db.Options.ReadOnly && db.Options.Engine == nil && !exchange.IsScratch(ctx) {
		warnOfCopy(db)
		db.Backup.WarnOfRecorded(db.Background, db.Notes)
	}
	vacuumer, ok := contract.As[interface{ VacuumAtRest(int64, func()) }](db.Engine)
	if ok && db.Options.Engine == nil && !db.File.Mounted() {
		vacuumer.VacuumAtRest(db.Options.BackupRate, db.ClaimNewFile)
	}
	db.Mirrors, err = mirrors.Open(db.Background, db.Options.Mirrors, mirrors.Env{
		Notes:    db.Notes,
		Claim:    &db.Claim.Claim,
		Seal:     db.SealSnapshot,
		Writable: db.Writable,
		ReadOnly: db.Options.ReadOnly,
		OnlyUser: db.Options.OnlyUser,
	})
	db.Sources = openSources(db)
	return err
}

// readClaim sets db.Claim, if the database keeps data in a key store, an archive or a mirror.
func readClaim(db *core.DB) {
	db.Claim.OnlyUser = db.Options.OnlyUser
	if db.Options.KeyStore == nil && db.Options.Archive == nil && len(db.Options.Mirrors) == 0 {
		if db.HasFile() {
			db.Claim.Follow(db.Background, db.Notes, db.Path)
		}
		return
	}
	ctx := db.Background
	opening := ownership.Opening{
		ReadOnly:  db.Options.ReadOnly,
		Inherited: func() ([4]byte, bool) { return db.Backup.InheritedTag(ctx, db.Notes) },
		HasMachines: func() (found bool, err error) {
			err = db.Engine.Scan(ctx, "", "", 1, func(string, engine.Head) error {
				found = true
				return nil
			})
			return found, err
		},
	}
	if db.Options.Engine == nil && db.Path != savepoint.Memory {
		opening.Place = ownership.PlaceOf(db.Path)
	}
	err := db.Claim.Load(ctx, db.Notes, opening)
	if err == nil {
		err = db.Backup.NoteLocations(ctx, db.Notes, db.Claim.Tag)
	}
	if err != nil {
		db.Claim.Other = "another database"
		db.Log.Warn("cannot record which data in the key store, archive and mirrors belongs to this database, so Purge will not delete the data that is already stored there",
			"error", err)
	}
	claimKeys(db)
}

// warnOfCopy logs a warning if purges leave data for a database that this one was copied from. A
// moved disk can count as a copy, and its operator would otherwise find out only from a purge.
func warnOfCopy(db *core.DB) {
	if db.Claim.IsCopy() && !db.Options.OnlyUser {
		db.Log.Warn("this file counts as a copy, so purges of the original's erasable games fail, and others may leave archived records and mirrored snapshots: "+
			"if no other database needs them, as after moving a disk, set Options.OnlyUser (OUTSIDE_ONLY_USER=true) and repeat those purges",
			"file", db.Path, "original", db.Claim.Other)
	}
}

// claimKeys tells the erasure layer, if there is one, which keys belong to this database.
func claimKeys(db *core.DB) {
	if db.Shredding != nil {
		db.Shredding.SetKeyOwner(shredding.Owner{
			Tag:                db.Claim.Tag,
			CheckForeignDelete: db.Claim.MayBelongToOthers,
		})
	}
}

// openSources returns the sources in the order in which a rebuild tries them. This is the only
// place where a new source has to be added. Ordinary loads use the sources too, so a slow source
// should respond only on request; see offsite.OnRequest.
func openSources(db *core.DB) (all []core.Source) {
	for _, m := range db.Mirrors.Sources() {
		all = append(all, m)
	}
	open := func(path string) (engine.Engine, error) {
		return core.OpenFile(path, &config.Options{ReadOnly: true, Encryption: db.Options.Encryption}, nil)
	}
	if s := db.Backup.Source(open, db.Shredding); s != nil {
		all = append(all, s)
	}
	return all
}

// UseArchive makes a read-only database that was opened on an engine use o.Archive and o.Encryption.
func UseArchive(db *core.DB, o *config.Options) (err error) {
	db.Options.Archive = o.Archive
	if db.Shredding == nil && o.KeyStore != nil { // A server decrypts its file, but not the archive.
		db.Options.KeyStore = o.KeyStore
		db.Shredding = shredding.New(db.Engine, o.KeyStore, false)
	}
	readClaim(db)
	db.OutsideKeys, err = sealing.New(o.Encryption)
	return err
}
