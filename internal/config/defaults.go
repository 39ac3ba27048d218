package config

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
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/service/health"
	"github.com/liap-tui/savepoint/internal/service/kindnote"
)

func (o *Options) Validate() error {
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
	if err := savepoint.ValidateStrategy(o.Strategy); err != nil {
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
		return fmt.Errorf("%w: Options.Backup and Options.Engine are both set, but continuous backup works only for a database file", savepoint.ErrUnsupported)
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

func (o *Options) WithDefaults() Options {
	var d Options
	if o != nil {
		d = *o
	}
	if e, ok := d.Engine.(interface{ Shared() bool }); ok && e.Shared() {
		d.Shared = true
	}
	OrDefault(&d.LockTimeout, defaultLockTimeout)
	OrDefault(&d.Strategy, savepoint.Hybrid)
	OrDefault(&d.MaxEvent, defaultMaxEvent)
	OrDefault(&d.MaxState, defaultMaxState)
	OrDefault(&d.Queue, defaultQueue)
	OrDefault(&d.QueueBytes, budget.Queue.AtMost(defaultQueueBytes))
	OrDefault(&d.Waiting, defaultWaiting)
	OrDefault(&d.RetainEvery, defaultRetainEvery)
	OrDefault(&d.RetainUnread, defaultRetainUnread)
	OrDefault(&d.ScrubEvery, defaultScrubEvery)
	d.DefaultKeep, d.DefaultEvents = d.Snapshot.Keep == 0, d.Snapshot.Events == 0
	d.Snapshot = d.Snapshot.Or(DefaultSnapshotPolicy)
	d.Retention = d.Retention.Or(DefaultRetentionPolicy)
	d.Cache = d.Cache.WithDefaults()
	if d.Now == nil {
		d.Now, d.WallClock = time.Now, true
	}
	return d
}

// asUsed is like withDefaults, but adds the defaults that other packages apply.
func (o *Options) asUsed() Options {
	d := o.WithDefaults()
	d.Health = health.WithDefaults(d.Health)
	d.Backup = d.Backup.WithDefaults("")
	d.Backup.Target = o.Backup.Target // The default stands for Directory, and depends on the path.
	OrDefault(&d.Backup.Delay, continuous.DefaultDelay)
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
	"high_reliability": {Strategy: savepoint.Hybrid, Snapshot: SnapshotPolicy{Every: 2 * time.Minute, Keep: 10}},
	"high_performance": {Strategy: savepoint.SnapshotOnly, Snapshot: SnapshotPolicy{Every: 10 * time.Minute, Keep: 3}, Cache: CacheOptions{Machines: 1000}},
	"cost_optimized":   {Strategy: savepoint.Hybrid, Snapshot: SnapshotPolicy{Every: 30 * time.Minute, Keep: 2}, Retention: RetentionPolicy{ArchiveAfter: 12 * time.Hour}},
}

func presetNames() []string { return slices.Sorted(maps.Keys(presets)) }

// SetDefaultArchive sets the archive to a directory next to the file at path, unless the options
// specify one, or openURLs will provide the one at Backup.URL. The directory receives records if
// Retention.ArchiveAfter is set. Otherwise it receives nothing and is used only if it exists: the
// command-line tool may have archived records there, which Purge and Redact must find.
func (o *Options) SetDefaultArchive(path string) {
	if o.Archive != nil || o.Engine != nil || path == savepoint.Memory {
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
		o.Archive, o.OnlyExisting = archive.Dir(dir), true
	}
}

func (o *Options) Acceptance() kindnote.Acceptance {
	return kindnote.Acceptance{All: o.AcceptLostFields, Named: o.AcceptLossOf}
}

// WarnUnusedVariables logs a warning for each environment variable that is meant to protect the
// data, if the application has neither read it nor set up that protection by other means. It never
// logs a value, because a URL may contain a password. o is what the application passed to Open.
func WarnUnusedVariables(ctx context.Context, o *Options, log *slog.Logger) {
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

// OrDefault sets a field to value if the field is zero.
func OrDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

var DefaultSnapshotPolicy = SnapshotPolicy{Events: 100, Every: 5 * time.Minute, OnPhase: savepoint.Off, OnError: savepoint.Off, OnClose: savepoint.On, Keep: 10, MaxAge: -1}

// Or returns p with its zero fields set from d.
func (p SnapshotPolicy) Or(d SnapshotPolicy) SnapshotPolicy {
	OrDefault(&p.Events, d.Events)
	OrDefault(&p.Every, d.Every)
	OrDefault(&p.OnPhase, d.OnPhase)
	OrDefault(&p.OnError, d.OnError)
	OrDefault(&p.OnClose, d.OnClose)
	OrDefault(&p.Keep, d.Keep)
	OrDefault(&p.MaxAge, d.MaxAge)
	return p
}

// Prunes reports whether the policy limits the number or the age of snapshots.
func (p *SnapshotPolicy) Prunes() bool { return p.Keep >= 0 || p.MaxAge > 0 }

func (o CacheOptions) validate() error {
	if o.Bytes < 0 || o.Machines < 0 {
		return fmt.Errorf("Cache.Bytes %d, Cache.Machines %d: neither may be negative; use Cache.Off to disable the cache", o.Bytes, o.Machines)
	}
	return nil
}

func (o CacheOptions) WithDefaults() CacheOptions {
	OrDefault(&o.Bytes, budget.Cache.AtMost(defaultCacheBytes))
	OrDefault(&o.TTL, defaultCacheTTL)
	return o
}

// Or returns p with its zero fields taken from d.
func (p RetentionPolicy) Or(d RetentionPolicy) RetentionPolicy {
	OrDefault(&p.MaxRecords, d.MaxRecords)
	OrDefault(&p.Batch, d.Batch)
	OrDefault(&p.MaxBytes, d.MaxBytes)
	OrDefault(&p.MaxAge, d.MaxAge)
	OrDefault(&p.ArchiveAfter, d.ArchiveAfter)
	OrDefault(&p.PurgeAfter, d.PurgeAfter)
	return p
}

var DefaultRetentionPolicy = RetentionPolicy{MaxRecords: -1, MaxBytes: -1, MaxAge: -1, ArchiveAfter: -1}

// Defaults of Options.RetainEvery and Options.RetainUnread.
const (
	defaultRetainEvery  = time.Hour
	defaultRetainUnread = 7 * 24 * time.Hour
)

// Archives reports whether compaction may store the records that it removes in Options.Archive.
func (o *Options) Archives() bool { return o.Archive != nil && !o.OnlyExisting }

const (
	defaultCacheBytes = 512 << 20
	defaultCacheTTL   = time.Hour
)
