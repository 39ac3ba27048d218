package savepoint

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/internal/bridge"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/remote/offsite"
	"github.com/liap-tui/savepoint/internal/run/budget"
	"github.com/liap-tui/savepoint/internal/service/health"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
	"github.com/liap-tui/savepoint/internal/storage/contract"
)

func (o *Options) validate() error {
	switch {
	case o == nil:
		return nil
	case o.LockTimeout < 0:
		return fmt.Errorf("savepoint: Options.LockTimeout is %v: use a positive duration, or 0 for the default of %v", o.LockTimeout, defaultLockTimeout)
	case o.MaxEvent < 0 || o.MaxState < 0 || o.Queue < 0 || o.QueueBytes < 0 || o.Waiting < 0 || o.BackupRate < 0:
		return fmt.Errorf("savepoint: Options.MaxEvent %d, MaxState %d, Queue %d, QueueBytes %d, Waiting %d, BackupRate %d: none may be negative",
			o.MaxEvent, o.MaxState, o.Queue, o.QueueBytes, o.Waiting, o.BackupRate)
	}
	if slices.Contains(o.Mirrors, nil) {
		return errors.New("savepoint: Options.Mirrors contains a nil mirror: remove it")
	}
	if o.Encryption != nil && o.Engine != nil {
		return errors.New("savepoint: Options.Encryption and Options.Engine are both set: configure encryption in the engine instead, for example with bolt.Options.Keys")
	}
	if o.HideIDs && o.Encryption == nil {
		return errors.New("savepoint: Options.HideIDs is set without Encryption: set Options.Encryption too")
	}
	if !(o.VacuumAtOpen >= 0 && o.VacuumAtOpen <= 1) {
		return fmt.Errorf("savepoint: Options.VacuumAtOpen is %v: use a fraction from 0 to 1", o.VacuumAtOpen)
	}
	if err := o.Strategy.validate(); err != nil {
		return fmt.Errorf("savepoint: Options: %w", err)
	}
	if err := o.Cache.validate(); err != nil {
		return fmt.Errorf("savepoint: Options: %w", err)
	}
	if err := o.Backup.Validate(); err != nil {
		return fmt.Errorf("savepoint: Options.Backup: %w", err)
	}
	backsUp := o.Backup.Target != nil || o.Backup.Directory != "" || o.Backup.URL != ""
	if o.Engine != nil && backsUp {
		return fmt.Errorf("%w: Options.Backup and Options.Engine are both set, but continuous backup works only for a database file", ErrUnsupported)
	}
	if o.KeyStore == nil && offsite.Together(o.KeyStoreURL, o.Backup.URL) {
		return errors.New("savepoint: the key store is in the same bucket or directory as the backup, where a purged key could survive: set KEY_STORE_URL to a different location")
	}
	return o.checkBackupDirectory()
}

// checkBackupDirectory returns an error if the backup directory does not exist and was specified in
// a configuration file or the environment. A directory that is set in code may be created later.
func (o *Options) checkBackupDirectory() error {
	dir := o.Backup.Directory
	i := slices.IndexFunc(o.origins, func(s origin) bool { return s.field == "Backup.Directory" && s.value == dir })
	if dir == "" || i < 0 || o.ReadOnly {
		return nil
	}
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("savepoint: %s: the backup directory %s does not exist: create it, or mount its disk: %w", o.origins[i].from, dir, err)
	}
	return nil
}

func (o *Options) withDefaults() Options {
	var d Options
	if o != nil {
		d = *o
	}
	if e, ok := d.Engine.(interface{ Shared() bool }); ok && e.Shared() {
		d.Shared = true
	}
	orDefault(&d.LockTimeout, defaultLockTimeout)
	orDefault(&d.Strategy, Hybrid)
	orDefault(&d.MaxEvent, defaultMaxEvent)
	orDefault(&d.MaxState, defaultMaxState)
	orDefault(&d.Queue, defaultQueue)
	orDefault(&d.QueueBytes, budget.Queue.AtMost(defaultQueueBytes))
	orDefault(&d.Waiting, defaultWaiting)
	orDefault(&d.RetainEvery, defaultRetainEvery)
	orDefault(&d.RetainUnread, defaultRetainUnread)
	orDefault(&d.ScrubEvery, defaultScrubEvery)
	d.defaultKeep, d.defaultEvents = d.Snapshot.Keep == 0, d.Snapshot.Events == 0
	d.Snapshot = d.Snapshot.or(defaultSnapshotPolicy)
	d.Retention = d.Retention.or(defaultRetentionPolicy)
	d.Cache = d.Cache.withDefaults()
	if d.Now == nil {
		d.Now, d.wallClock = time.Now, true
	}
	return d
}

// asUsed is like withDefaults, but adds the defaults that other packages apply.
func (o *Options) asUsed() Options {
	d := o.withDefaults()
	d.Health = health.WithDefaults(d.Health)
	d.Backup = d.Backup.WithDefaults("")
	d.Backup.Target = o.Backup.Target // The default stands for Directory, and depends on the path.
	orDefault(&d.Backup.Delay, continuous.DefaultDelay)
	return d
}

// Defaults of Options.
const (
	defaultMaxEvent    = 1 << 20
	defaultMaxState    = 64 << 20
	defaultQueue       = 4096
	defaultQueueBytes  = 64 << 20
	defaultWaiting     = 4096
	defaultScrubEvery  = 24 * time.Hour
	defaultLockTimeout = time.Second
)

// presets are the named sets of options.
var presets = map[string]Options{
	"high_reliability": {Strategy: Hybrid, Snapshot: SnapshotPolicy{Every: 2 * time.Minute, Keep: 10}},
	"high_performance": {Strategy: SnapshotOnly, Snapshot: SnapshotPolicy{Every: 10 * time.Minute, Keep: 3}, Cache: CacheOptions{Machines: 1000}},
	"cost_optimized":   {Strategy: Hybrid, Snapshot: SnapshotPolicy{Every: 30 * time.Minute, Keep: 2}, Retention: RetentionPolicy{ArchiveAfter: 12 * time.Hour}},
}

func presetNames() []string { return slices.Sorted(maps.Keys(presets)) }

// warnIgnoredOptions logs each option that has less effect with an Engine or with Shared than in a
// file. o is what the application passed to Open. Tools read a database with the options of its
// server, so nothing is logged for them.
func (db *DB) warnIgnoredOptions(ctx context.Context, o *Options) {
	if o == nil || o.Engine == nil || o.ReadOnly || bridge.IsScratch(ctx) {
		return
	}
	_, scrubs := db.scrubbed()
	_, vacuums := contract.As[engine.Vacuumer](db.eng)
	_, backsUp := contract.As[engine.Backuper](db.eng)
	_, reportsCrashes := contract.As[engine.Reporter](db.eng)
	const (
		opensFile = "it applies to a file that Open opens; remove it, and see the engine's own options"
		noScrub   = "corruption is found only when the data is read; use the checks of the engine's storage"
	)
	for _, option := range []struct {
		name    string
		ignored bool
		effect  string
	}{
		{"MustExist", o.MustExist, opensFile},
		{"AcceptLostPages", o.AcceptLostPages, opensFile},
		{"AdoptCopy", o.AdoptCopy, opensFile},
		{"LockTimeout", o.LockTimeout != 0, opensFile},
		{"NoCompression", o.NoCompression, opensFile},
		{"Journal", o.Journal != 0, opensFile},
		{"Admin", o.Admin, "there is no socket for the command-line tool; use package inspect"},
		{"ScrubEvery", o.ScrubEvery > 0 && !scrubs, noScrub},
		{"VacuumAtOpen", o.VacuumAtOpen > 0 && !vacuums, "the engine's storage reclaims its own space; remove the option"},
		{"VacuumAtPurge", o.VacuumAtPurge && !vacuums, "purged and redacted bytes stay on disk until the engine's storage overwrites them; set Kind.Erasable"},
		{"BackupRate", o.BackupRate > 0 && !vacuums && !backsUp, "there is no file to copy; remove the option"},
		{"RecoverPartial", o.RecoverPartial && (db.owner != nil || !reportsCrashes), "no check runs after a crash; call Store.Recover for a quarantined machine"},
	} {
		if option.ignored {
			db.log.Warn("Options." + option.name + " has no effect with this engine: " + option.effect)
		}
	}
	if o.ScrubEvery == 0 && !scrubs && (db.owner != nil || db.opt.Shared) {
		db.log.Info("this engine has no scrubs: " + noScrub)
	}
	if db.opt.Shared && len(o.Hooks) > 0 {
		db.log.Warn("with Options.Shared, hooks see only the writes of this process: use package project to see all writes")
	}
	if moved, _ := db.cameFromFile(ctx); moved && !o.OnlyUser { // Purge asks again, and reports an error.
		db.log.Warn("Purge fails for machines with data in the archive, key store or mirrors of the file that this database was copied from: use the same ones, and set Options.OnlyUser once that file is out of use")
	}
}

// warnSharedTimers logs how Options.Shared weakens the timers of a kind.
func (db *DB) warnSharedTimers(k *kind) {
	if !db.opt.Shared || db.opt.ReadOnly || k.untyped() {
		return
	}
	late := "a minute"
	if _, feeds := contract.As[engine.Feeder](db.eng); feeds && k.strategy.keepsEvents() {
		late = "a second"
	}
	db.log.Warn("with Options.Shared, DB.Health does not notice if no server runs timers, and the timers that other servers set are seen up to "+late+" late: call RunTimers on every server", "kind", k.name)
}

// setDefaultArchive sets the archive to a directory next to the file at path, unless the options
// specify one, or openURLs will provide the one at Backup.URL. The directory receives records if
// Retention.ArchiveAfter is set. Otherwise it receives nothing and is used only if it exists: the
// command-line tool may have archived records there, which Purge and Redact must find.
func (o *Options) setDefaultArchive(path string) {
	if o.Archive != nil || o.Engine != nil || path == Memory {
		return
	}
	dir := path + ".archive"
	info, err := os.Stat(dir)
	exists := err == nil && info.IsDir()
	switch {
	case o.Backup.URL != "":
		if o.ReadOnly && exists { // It has not been uploaded yet.
			o.Archive = archive.Dir(dir)
		}
	case o.Retention.ArchiveAfter > 0:
		o.Archive = archive.Dir(dir)
	case exists:
		o.Archive, o.onlyExisting = archive.Dir(dir), true
	}
}

func (o *Options) acceptance() kindnote.Acceptance {
	return kindnote.Acceptance{All: o.AcceptLostFields, Named: o.AcceptLossOf}
}

// warnUnusedVariables logs a warning for each environment variable that is meant to protect the
// data, if the application has neither read it nor set up that protection by other means. It never
// logs a value, because a URL may contain a password. o is what the application passed to Open.
func warnUnusedVariables(ctx context.Context, o *Options, log *slog.Logger) {
	if o == nil {
		o = &Options{}
	}
	if o.ReadOnly || bridge.IsScratch(ctx) {
		return
	}
	has := o.protection()
	for _, v := range []struct {
		name, risk string
		covered    bool
		needsFile  bool // Open rejects the option together with Options.Engine
	}{
		{"BACKUP_URL", "nothing is backed up", has.BackedUp, true},
		{"BACKUP_DIRECTORY", "nothing is backed up", has.BackedUp, true},
		{"SNAPSHOT_STORES", "snapshots are not mirrored", len(o.Mirrors) > 0, false},
		{"ENCRYPTION_KEY_FILE", "nothing is encrypted", has.Encrypted, true},
		{"KEY_STORE_URL", "there is no key store", o.KeyStore != nil || o.KeyStoreURL != "", false},
	} {
		read := slices.ContainsFunc(o.origins, func(s origin) bool { return s.from == fromVariable(v.name) })
		if v.covered || read || os.Getenv(v.name) == "" {
			continue
		}
		advice := "pass the result of savepoint.FromEnv to savepoint.Open, or as handover.Options.DB"
		if v.needsFile && o.Engine != nil {
			advice = "savepoint.FromEnv does not help with Options.Engine, so configure this in the engine's storage and unset the variable"
		}
		log.Warn(v.name + " is set but not used, so " + v.risk + ": " + advice)
	}
}

// protection reports which protections o or its engine configure.
func (o *Options) protection() boltbridge.Protection {
	if o.Engine == nil {
		b := &o.Backup
		return boltbridge.Protection{Encrypted: o.Encryption != nil, BackedUp: b.URL != "" || b.Directory != "" || b.Target != nil}
	}
	if e, ok := o.Engine.(*bolt.Engine); ok {
		return boltbridge.FileOf(e).Protection()
	}
	_, encrypts := o.Engine.(engine.Rekeyer) // There is no cheap way to tell whether it has keys.
	return boltbridge.Protection{Encrypted: encrypts}
}
