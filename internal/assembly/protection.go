package assembly

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/internal/config"
	"github.com/liap-tui/savepoint/internal/core"
	"github.com/liap-tui/savepoint/internal/remote/offsite"
	"github.com/liap-tui/savepoint/internal/remote/protection"
	"github.com/liap-tui/savepoint/internal/savepoint"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/internal/sys/beside"
)

// This file describes a database and its options to package protection, which checks deploys.

// SetupOf describes what Open would set up for path and o, without opening the database. It fails
// if the options are invalid.
func SetupOf(path string, o config.Options) (*protection.Setup, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	if err := o.CheckEnv(path); err != nil {
		return nil, err
	}
	offsite.ResolveDirectory(&o.Backup, path, true)
	atURL := o.Archive == nil && o.Backup.URL != ""
	o.ReadOnly = true // This selects a local archive that Open is going to upload.
	o.SetDefaultArchive(beside.Locate(path).Archive().Beside)
	if o.KeyStore != nil {
		o.KeyStoreURL = ""
	}
	return protectionSetup(&o, path, atURL), nil
}

// Protection describes what protects db, for a successor that has declared next.
func Protection(ctx context.Context, db *core.DB, next *protection.Inventory) (*protection.Inventory, error) {
	if db.Closed.Load() {
		return nil, savepoint.ErrClosed
	}
	ctx, cancel := db.Tasks.Bind(ctx)
	defer cancel(nil)
	running := &protection.Running{
		Setup:   protectionSetup(&db.Options, db.Path, db.Backup.HoldsArchive()),
		ID:      db.OpenReport.Identity.ID,
		Engine:  db.SealedEngine(),
		File:    db.FileEngine(),
		Notes:   db.Notes,
		Backup:  db.Backup,
		Mirrors: db.Mirrors,
		Sealing: db.OutsideKeys,
		LastSegment: func(ctx context.Context, machine string) (protection.Segment, bool) {
			return lastSegment(ctx, db, machine)
		},
	}
	return protection.Describe(ctx, running, next)
}

func protectionSetup(o *config.Options, path string, archiveAtURL bool) *protection.Setup {
	return &protection.Setup{
		Path:         atomicfile.Abs(path),
		Backup:       o.Backup,
		Encryption:   o.Encryption,
		Mirrors:      o.Mirrors,
		KeyStore:     o.KeyStore,
		KeyStoreURL:  o.KeyStoreURL,
		Archive:      o.Archive,
		ArchiveAtURL: archiveAtURL,
		OnlyExisting: o.OnlyExisting,
	}
}

// lastSegment identifies the archived segment that ends where a machine's log begins.
func lastSegment(ctx context.Context, db *core.DB, machine string) (s protection.Segment, ok bool) {
	name, id, _ := db.Kinds.MachineOf(machine)
	log := db.LogOf(db.Kinds.FindOrStub(name), id)
	_, h, err := log.ReadHead(ctx)
	if err != nil || h.Base == 0 {
		return s, false
	}
	base, err := log.Base(ctx, h.Base)
	if err != nil {
		return s, false
	}
	stored, _, _ := record.SplitMachineKey(machine)
	return protection.Segment{
		Kind:   stored,
		ID:     id,
		To:     base.Seq,
		Digest: fmt.Sprintf("%x", base.Digest),
	}, true
}
