package assembly

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/admin"
	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/config"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/feature/erasure/shredding"
	"github.com/liap-tui/savepoint/internal/remote/mirrors"
	"github.com/liap-tui/savepoint/internal/remote/offsite"
	"github.com/liap-tui/savepoint/internal/remote/ownership"
	"github.com/liap-tui/savepoint/internal/remote/sealing"
	"github.com/liap-tui/savepoint/internal/run/budget"
	"github.com/liap-tui/savepoint/internal/run/callback"
	"github.com/liap-tui/savepoint/internal/run/task"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/succession"
	"github.com/liap-tui/savepoint/internal/sys/beside"
)

// openEngine sets db.eng.
func openEngine(ctx context.Context, db *core.DB) error {
	if err := locateOutside(ctx, db); err != nil {
		return savepoint.Outwardf("open %s: %w", db.Path, err)
	}
	switch {
	case db.Options.Engine != nil:
		db.Engine = contract.New(db.Options.Engine)
		if db.FileEngine() != nil {
			limitHeap(db)
		}
	case db.Path == savepoint.Memory:
		db.Engine = memory.New()
		if b := &db.Options.Backup; b.Target != nil || b.Directory != "" || b.URL != "" { // Tests often share a server's options, so this is no error.
			db.Log.Warn("Options.Backup is ignored for a database in Memory: only a file has a continuous backup")
		}
	case db.Path == "":
		return errors.New("savepoint: open: the path is empty: name a file, or use savepoint.Memory")
	default:
		limitHeap(db)
		subscriber := db.Backup.Subscriber()
		e, err := core.OpenFileWithin(ctx, db.Path, db.Options, subscriber)
		if err != nil {
			return savepoint.Outward(err)
		}
		db.Engine = e
	}
	return nil
}

// limitHeap keeps the checkpoints of a file from exhausting a small container. After a crash, the
// first of them starts while the file is being opened.
func limitHeap(db *core.DB) {
	if db.Options.ReadOnly {
		return
	}
	if limit := budget.LimitHeap(); limit > 0 {
		db.Log.Info("set the Go runtime's soft memory limit to three quarters of the container's; set GOMEMLIMIT to choose another value, or to off for none", "bytes", limit)
	}
}

// encryptMachines wraps the engine in the layer that encrypts machines of erasable kinds. It does
// nothing without a key store.
func encryptMachines(db *core.DB, path string) {
	if db.Options.KeyStore != nil {
		db.Shredding = shredding.New(db.Engine, db.Options.KeyStore, db.Options.Engine == nil && path != savepoint.Memory)
		db.Engine = db.Shredding
	}
}

// The code below applies the decisions of package beside to a database whose path may be a symbolic
// link or a mount point.

// findArchive sets the default archive, and returns its location. used reports whether the options
// now name that directory.
func findArchive(db *core.DB) (a beside.Archive, used bool) {
	if !db.HasFile() {
		return a, false
	}
	a = db.File.Archive()
	db.Options.SetDefaultArchive(a.Beside)
	return a, db.Options.Archive == archive.Dir(a.Dir())
}

// prepareSideFiles sets the default archive, and reports what could be lost next to the file. The
// file must be locked, because its previous owner may create an archive until then.
func prepareSideFiles(db *core.DB) {
	if !db.HasFile() || db.Options.ReadOnly {
		return
	}
	named := db.Options.Archive != nil
	a, used := findArchive(db)
	if used || db.Options.Archive == nil {
		fills := !named && db.Options.Archives()
		if err := a.Connect(fills); err != nil {
			db.Log.Warn("cannot link to the archive, so an earlier release or a command with the file's other path may not find it", "archive", a.Dir(), "error", err)
		}
		for _, text := range a.Warnings() {
			db.Log.Warn(text)
		}
		if (fills || a.Exists()) && a.OutsideMount() {
			warnOfMount(db, "archived events in "+a.Dir())
		}
	}
	if db.Backup.UsesLeaseFile() && db.File.Mounted() {
		warnOfMount(db, "the .lease file, which lets the server start while the backup is unreachable,")
	}
}

func warnOfMount(db *core.DB, what string) {
	text := fmt.Sprintf("only the file %s is mounted, so %s would be lost with the container: mount the file's directory instead", db.File.Real, what)
	db.Log.Warn(text)
	db.Unmounted = append(db.Unmounted, text)
}

// The code below connects a database to what it keeps outside its file: the continuous backup, the
// archive, the key store and the mirrors.

// locateOutside sets db.backup, and the key store, the archive and the backup's target that the
// options name by URL. It restores the file if it is missing.
func locateOutside(ctx context.Context, db *core.DB) error {
	o := &db.Options
	if o.KeyStore != nil {
		o.KeyStoreURL = ""
	}
	env := offsite.Env{
		Options: &o.Backup, KeyStoreURL: o.KeyStoreURL, Encryption: o.Encryption, Rate: o.BackupRate,
		LockTimeout: o.LockTimeout, ReadOnly: o.ReadOnly, Predecessor: succession.Arriving(ctx), Tasks: db.Tasks, Log: db.Log,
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
	file := offsite.File{ID: id.ID, History: engine.History{Eras: db.Eras, Last: db.PosAtOpen}, Chosen: id.Made}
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
	if !db.Options.ReadOnly && db.Options.Engine == nil && !bridge.IsScratch(ctx) {
		warnOfCopy(db)
		db.Backup.CheckRecorded(db.Background, db.Notes)
	}
	if file, ok := contract.As[interface{ VacuumAtRest(int64, func()) }](db.Engine); ok && db.Options.Engine == nil && !db.File.Mounted() {
		file.VacuumAtRest(db.Options.BackupRate, db.ClaimNewFile)
	}
	db.Mirrors, err = mirrors.Open(db.Background, db.Options.Mirrors, mirrors.Env{
		Notes: db.Notes, Claim: &db.Claim.Claim, Seal: db.SealSnapshot, Writable: db.Writable, ReadOnly: db.Options.ReadOnly, OnlyUser: db.Options.OnlyUser,
	})
	db.Sources = openSources(db)
	return err
}

// readClaim sets db.claim, if the database keeps data in a key store, an archive or a mirror.
func readClaim(db *core.DB) {
	db.Claim.OnlyUser = db.Options.OnlyUser
	if db.Options.KeyStore == nil && db.Options.Archive == nil && len(db.Options.Mirrors) == 0 {
		return
	}
	ctx := db.Background
	opening := ownership.Opening{
		ReadOnly:  db.Options.ReadOnly,
		Inherited: func() ([4]byte, bool) { return db.Backup.InheritedTag(ctx, db.Notes) },
		HasMachines: func() (found bool, err error) {
			err = db.Engine.Scan(ctx, "", "", 1, func(string, engine.Head) error { found = true; return nil })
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
		db.Log.Warn("cannot record which data in the key store, archive and mirrors belongs to this database, so Purge will not delete the data that is already stored there", "error", err)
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
		db.Shredding.SetKeyOwner(shredding.Owner{Tag: db.Claim.Tag, CheckForeignDelete: db.Claim.MayBelongToOthers})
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

// Open opens a database and starts its services.
func Open(ctx context.Context, path string, opts *config.Options, doc savepoint.PublicDoc) (*core.DB, error) {
	if err := opts.Validate(); err != nil {
		return nil, err
	}
	opt := opts.WithDefaults()
	accepted, err := opt.Acceptance().WithEnv()
	if err != nil {
		return nil, err
	}
	opt.AcceptLostFields, opt.AcceptLossOf = accepted.All, accepted.Named
	db := core.New(path, opt, upcalls{}, doc)
	if db.Options.ReadOnly { // Otherwise prepareSideFiles does it.
		findArchive(db)
	}
	if err := openEngine(ctx, db); err != nil {
		db.Backup.Leave()
		db.FlushLog(context.Background())
		return nil, err
	}
	prepareSideFiles(db)
	encryptMachines(db, path)
	if err = db.UseEngine(); err == nil {
		openProjections(db)
		err = joinOutside(ctx, db)
	}
	if err != nil {
		db.Tasks.Stop(task.BeforeEngine)
		db.Backup.Leave()
		if db.Options.Engine == nil { // the caller closes its own engine
			err = errors.Join(err, db.Engine.Close())
		}
		db.FlushLog(context.Background())
		return nil, savepoint.Outwardf("open %s: %w", path, err)
	}
	db.Owner, _ = contract.As[engine.Owner](db.Engine)
	openServices(db)
	inherit(ctx, db)
	db.Start()
	config.WarnUnusedVariables(ctx, opts, db.Log)
	warnIgnoredOptions(ctx, db, opts)
	startServices(db)
	abort := func() { _ = Close(db) } // It would only repeat that the backup is behind.
	if err := db.Backup.AwaitFirstCopy(ctx, &db.OpenReport, abort); err != nil {
		return nil, savepoint.Outwardf("open %s: %w", path, err)
	}
	return db, nil
}

// lifecycle is attached to a database, and connects Open with Register and Shutdown.
type lifecycle struct {
	warm    map[string]*core.Kind // warmStart.kinds, without those that are registered; guarded by Kinds.Registering
	admin   *admin.Server         // nil if there is none
	closing callback.Lock         // serializes Shutdown
}

func lifecycleOf(db *core.DB) *lifecycle { return core.Attached[lifecycle](db) }

// AdoptCopy implements AdoptCopy of the root package.
func AdoptCopy(path string, keys ...encryption.Keys) (engine.CopyReport, error) {
	if path == "" {
		return engine.CopyReport{}, errors.New("savepoint: adopt copy: the path is empty: name a file")
	}
	o := bolt.Options{AdoptCopy: true, MustExist: true, Version: core.LibraryVersion}
	if len(keys) > 0 {
		o.Keys = keys[0]
	}
	e, err := bolt.Open(path, &o)
	if err != nil {
		return engine.CopyReport{}, savepoint.Outwardf("adopt copy %s: %w", path, err)
	}
	report := *e.OpenReport().Copy
	if err := e.Close(); err != nil {
		return report, savepoint.Outwardf("adopt copy %s: %w", path, err)
	}
	return report, nil
}
