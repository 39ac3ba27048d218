package config

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/internal/bridge/exchange"
	"github.com/liap-tui/savepoint/internal/remote/offsite"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

// Validate returns an error for the first option that is invalid or conflicts with another. A nil o
// is valid.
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

func (o CacheOptions) validate() error {
	if o.Bytes < 0 || o.Machines < 0 {
		return fmt.Errorf("Cache.Bytes %d, Cache.Machines %d: neither may be negative; use Cache.Off to disable the cache", o.Bytes, o.Machines)
	}
	return nil
}

// WarnUnusedVariables logs a warning for each environment variable that is meant to protect the
// data, if the application has neither read it nor set up that protection by other means. It never
// logs a value, because a URL may contain a password. o is what the application passed to Open.
func WarnUnusedVariables(ctx context.Context, o *Options, log *slog.Logger) {
	if o == nil {
		o = &Options{}
	}
	if o.ReadOnly || exchange.IsScratch(ctx) {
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
		log.Warn("an environment variable is set but not used", "variable", v.name, "effect", v.risk, "remedy", advice)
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
	_, encrypts := o.Engine.(engine.File) // There is no cheap way to tell whether it has keys.
	return boltbridge.Protection{Encrypted: encrypts}
}
