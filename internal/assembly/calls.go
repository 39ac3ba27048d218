package assembly

import (
	"errors"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/internal/config"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/savepoint"
)

// RegisterKind implements Register. It returns the kind's *Store: the result of newStore, unless the
// kind has been registered before.
func RegisterKind(db *core.DB, spec *core.KindSpec, newStore func(*core.Kind) any) (store any, err error) {
	if db.Closed.Load() {
		return nil, savepoint.ErrClosed
	}
	k, problems := core.NewKind(spec)
	return Register(db, k, problems, newStore(k))
}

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

// Config returns the options that the database uses. The caller must not modify them.
func (b Bridged) Config() *config.Options { return &b.DB.Opt }
