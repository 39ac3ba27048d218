package savepoint

import (
	"context"
	"log/slog"
	"os"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/internal/boltbridge"
	"github.com/liap-tui/savepoint/internal/bridge"
)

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
		fileOnly   bool // Open rejects the option together with Options.Engine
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
		advice := "call savepoint.FromEnv, and pass its result to savepoint.Open, or as handover.Options.DB"
		if v.fileOnly && o.Engine != nil {
			advice = "it needs savepoint.FromEnv and a database without Options.Engine; protect the engine's storage by its own means, and unset the variable"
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
