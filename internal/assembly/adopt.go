package assembly

import (
	"context"
	"errors"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/engine/bolt"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/remote/ownership"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/notes"
)

// AdoptCopy implements AdoptCopy of the root package. It turns a copy of a file that was open for
// writing into a usable database. Only the first of keys is used.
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
	if id := e.OpenReport().Identity; id.Copied && !id.Backup {
		err = ownership.NoteCopied(context.Background(), notes.Store{Engine: e})
	}
	if err := errors.Join(err, e.Close()); err != nil {
		return report, savepoint.Outwardf("adopt copy %s: %w", path, err)
	}
	return report, nil
}
