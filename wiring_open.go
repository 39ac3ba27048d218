package savepoint

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/remote/mirrors"
	"github.com/liap-tui/savepoint/internal/remote/offsite"
	"github.com/liap-tui/savepoint/internal/remote/ownership"
	"github.com/liap-tui/savepoint/internal/remote/sealing"
	"github.com/liap-tui/savepoint/internal/run/budget"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/storage/erasure"
	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/succession"
	"github.com/liap-tui/savepoint/internal/sys/beside"
)

// openEngine sets db.eng.
func (db *DB) openEngine(ctx context.Context) error {
	if err := db.locateOutside(ctx); err != nil {
		return outwardf("open %s: %w", db.path, err)
	}
	switch {
	case db.opt.Engine != nil:
		db.eng = contract.New(db.opt.Engine)
		if db.fileEngine() != nil {
			db.limitHeap()
		}
	case db.path == Memory:
		db.eng = memory.New()
		if b := &db.opt.Backup; b.Target != nil || b.Directory != "" || b.URL != "" { // Tests often share a server's options, so this is no error.
			db.log.Warn("Options.Backup is ignored for a database in Memory: only a file has a continuous backup")
		}
	case db.path == "":
		return errors.New("savepoint: open: the path is empty: name a file, or use savepoint.Memory")
	default:
		db.limitHeap()
		subscriber := db.backup.Subscriber()
		e, err := openFileWithin(ctx, db.path, db.opt, subscriber)
		if err != nil {
			return outward(err)
		}
		db.eng = e
	}
	return nil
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

// limitHeap keeps the checkpoints of a file from exhausting a small container. After a crash, the
// first of them starts while the file is being opened.
func (db *DB) limitHeap() {
	if db.opt.ReadOnly {
		return
	}
	if limit := budget.LimitHeap(); limit > 0 {
		db.log.Info("set the Go runtime's soft memory limit to three quarters of the container's; set GOMEMLIMIT to choose another value, or to off for none", "bytes", limit)
	}
}

// readEras reads the file's eras (see [engine.Era]) and its last position. The eras do not change
// while the file is open, unless the engine is an [engine.Witness].
func (db *DB) readEras() error {
	f, ok := contract.As[engine.Feeder](db.eng)
	if !ok {
		return nil
	}
	h, err := f.History(context.Background())
	db.eras, db.lastPos = h.Eras, h.Last
	db.metrics.recorded.Store(h.Last)
	if c, ok := db.eng.(*contract.Checked); ok {
		c.Begin(h.Last)
	}
	if err != nil {
		return fmt.Errorf("read the metadata that identifies the database's timeline: %w", err)
	}
	return nil
}

// encryptMachines wraps the engine in the layer that encrypts machines of erasable kinds. It does
// nothing without a key store.
func (db *DB) encryptMachines(path string) {
	if db.opt.KeyStore != nil {
		db.erasure = erasure.New(db.eng, db.opt.KeyStore, db.opt.Engine == nil && path != Memory)
		db.eng = db.erasure
	}
}

// The code below applies the decisions of package beside to a database whose path may be a symbolic
// link or a mount point.

// findArchive sets the default archive, and returns its location. used reports whether the options
// now name that directory.
func (db *DB) findArchive() (a beside.Archive, used bool) {
	if !db.hasFile() {
		return a, false
	}
	a = db.file.Archive()
	db.opt.setDefaultArchive(a.Beside)
	return a, db.opt.Archive == archive.Dir(a.Dir())
}

// prepareSideFiles sets the default archive, and reports what could be lost next to the file. The
// file must be locked, because its previous owner may create an archive until then.
func (db *DB) prepareSideFiles() {
	if !db.hasFile() || db.opt.ReadOnly {
		return
	}
	named := db.opt.Archive != nil
	a, used := db.findArchive()
	if used || db.opt.Archive == nil {
		fills := !named && db.opt.archives()
		if err := a.Connect(fills); err != nil {
			db.log.Warn("cannot link to the archive, so an earlier release or a command with the file's other path may not find it", "archive", a.Dir(), "error", err)
		}
		for _, text := range a.Warnings() {
			db.log.Warn(text)
		}
		if (fills || a.Exists()) && a.OutsideMount() {
			db.warnOfMount("archived events in " + a.Dir())
		}
	}
	if db.backup.UsesLeaseFile() && db.file.Mounted() {
		db.warnOfMount("the .lease file, which lets the server start while the backup is unreachable,")
	}
}

func (db *DB) warnOfMount(what string) {
	text := fmt.Sprintf("only the file %s is mounted, so %s would be lost with the container: mount the file's directory instead", db.file.Real, what)
	db.log.Warn(text)
	db.unmounted = append(db.unmounted, text)
}

// The code below connects a database to what it keeps outside its file: the continuous backup, the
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
		db.warnOfCopy()
		db.backup.CheckRecorded(db.background, db.notes)
	}
	if file, ok := contract.As[interface{ VacuumAtRest(int64, func()) }](db.eng); ok && db.opt.Engine == nil && !db.file.Mounted() {
		file.VacuumAtRest(db.opt.BackupRate, db.claimNewFile)
	}
	db.mirrors, err = mirrors.Open(db.background, db.opt.Mirrors, mirrors.Env{
		Notes: db.notes, Claim: &db.claim.Claim, Seal: db.sealSnapshot, Writable: db.writable, ReadOnly: db.opt.ReadOnly, OnlyUser: db.opt.OnlyUser,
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

// warnOfCopy logs a warning if purges leave data for a database that this one was copied from. A
// moved disk can count as a copy, and its operator would otherwise find out only from a purge.
func (db *DB) warnOfCopy() {
	if db.claim.IsCopy() && !db.opt.OnlyUser {
		db.log.Warn("this file counts as a copy, so purges of the original's erasable games fail, and others may leave archived records and mirrored snapshots: "+
			"if no other database needs them, as after moving a disk, set Options.OnlyUser (OUTSIDE_ONLY_USER=true) and repeat those purges",
			"file", db.path, "original", db.claim.Other)
	}
}

// claimKeys tells the erasure layer, if there is one, which keys belong to this database.
func (db *DB) claimKeys() {
	if db.erasure != nil {
		db.erasure.SetKeyOwner(erasure.Owner{Tag: db.claim.Tag, CheckForeignDelete: db.claim.MayBelongToOthers})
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
