package config

import (
	"fmt"
	"os"
	"slices"
	"strconv"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/engine/memory"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

// CheckEnv returns an error if an environment variable is meant to protect the data at path, and
// the application has neither read it nor set up that protection by other means. The error never
// has a value, because a URL may contain a password. o is what the application passed to Open.
func (o *Options) CheckEnv(path string) error {
	if o == nil {
		o = &Options{}
	}
	_, memoryEngine := o.Engine.(*memory.Engine)
	inMemory := memoryEngine || o.Engine == nil && path == savepoint.Memory
	if o.IgnoreEnv || o.ReadOnly || inMemory {
		return nil
	}
	has := o.protection()
	mustExist, _ := strconv.ParseBool(os.Getenv("DATABASE_MUST_EXIST"))
	for _, v := range []struct {
		name, risk string
		covered    bool
		needsFile  bool // Open rejects the option together with Options.Engine
	}{
		{"BACKUP_URL", "nothing would be backed up", has.BackedUp, true},
		{"BACKUP_DIRECTORY", "nothing would be backed up", has.BackedUp, true},
		{"SNAPSHOT_STORES", "no snapshot would be mirrored", len(o.Mirrors) > 0, false},
		{"ENCRYPTION_KEY_FILE", "nothing would be encrypted", has.Encrypted, true},
		{"KEY_STORE_URL", "there would be no key store", o.KeyStore != nil || o.KeyStoreURL != "", false},
		{"DATABASE_MUST_EXIST", "a missing file would become an empty database", !mustExist || o.MustExist || o.Engine != nil, false},
		{"PURGE_AFTER_DAYS", "old games would not be deleted", o.Retention.PurgeAfter != 0, false},
	} {
		read := slices.ContainsFunc(o.origins, func(s origin) bool { return s.from == fromVariable(v.name) })
		if v.covered || read || os.Getenv(v.name) == "" {
			continue
		}
		remedy := "get the options from savepoint.FromEnv"
		if v.needsFile && o.Engine != nil {
			remedy = "unset it, because with Options.Engine only the engine's storage can do that"
		}
		return fmt.Errorf("savepoint: open %s: %s is set, but the program ignores it, so %s: %s (in a test or for a second database, set Options.IgnoreEnv)",
			path, v.name, v.risk, remedy)
	}
	return nil
}

// protection reports which protections o or its engine configure.
func (o *Options) protection() boltbridge.Protection {
	if o.Engine == nil {
		return boltbridge.Protection{Encrypted: o.Encryption != nil, BackedUp: o.BacksUp()}
	}
	if e, ok := o.Engine.(*bolt.Engine); ok {
		return boltbridge.FileOf(e).Protection()
	}
	_, encrypts := o.Engine.(engine.File) // There is no cheap way to tell whether it has keys.
	return boltbridge.Protection{Encrypted: encrypts}
}
