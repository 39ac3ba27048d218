package config

import (
	"errors"
	"fmt"
	"slices"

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
	if o.Engine != nil && o.BacksUp() {
		return fmt.Errorf("%w: Options.Backup and Options.Engine are both set, but continuous backup works only for a database file", savepoint.ErrUnsupported)
	}
	if o.KeyStore == nil && offsite.Together(o.KeyStoreURL, o.Backup.URL) {
		return errors.New("savepoint: the key store is in the same bucket or directory as the backup, where a purged key could survive: set KEY_STORE_URL to a different location")
	}
	return nil
}

func (o CacheOptions) validate() error {
	if o.Bytes < 0 || o.Machines < 0 {
		return fmt.Errorf("Cache.Bytes %d, Cache.Machines %d: neither may be negative; use Cache.Off to disable the cache", o.Bytes, o.Machines)
	}
	return nil
}
