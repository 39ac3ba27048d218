package savepoint

import (
	"context"
	"fmt"

	"github.com/liap-tui/savepoint/internal/remote/protection"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/sys/atomicfile"
	"github.com/liap-tui/savepoint/internal/sys/beside"
)

// This file describes a database and its options to package protection, which checks deploys.

func init() {
	protection.SetupOf = func(path string, options any) (*protection.Setup, error) {
		o := *options.(*Options)
		if err := o.validate(); err != nil {
			return nil, err
		}
		atURL := o.Archive == nil && o.Backup.URL != ""
		o.ReadOnly = true // This selects a local archive that Open is going to upload.
		o.setDefaultArchive(beside.Locate(path).Archive().Beside)
		if o.KeyStore != nil {
			o.KeyStoreURL = ""
		}
		return o.protectionSetup(path, atURL), nil
	}
}

func (o *Options) protectionSetup(path string, archiveAtURL bool) *protection.Setup {
	return &protection.Setup{
		Path: atomicfile.Abs(path), Backup: o.Backup, Encryption: o.Encryption, Mirrors: o.Mirrors,
		KeyStore: o.KeyStore, KeyStoreURL: o.KeyStoreURL,
		Archive: o.Archive, ArchiveAtURL: archiveAtURL, OnlyExisting: o.onlyExisting,
	}
}

func (b bridged) Protection(ctx context.Context, next *protection.Inventory) (*protection.Inventory, error) {
	db := b.db
	if db.closed.Load() {
		return nil, ErrClosed
	}
	ctx, cancel := db.tasks.Bind(ctx)
	defer cancel(nil)
	return protection.Describe(ctx, &protection.Running{
		Setup: db.opt.protectionSetup(db.path, db.backup.HoldsArchive()), ID: db.report.Identity.ID,
		Engine: db.sealedEngine(), File: db.fileEngine(), Notes: db.notes,
		Backup: db.backup, Mirrors: db.mirrors, Sealing: db.outside, LastSegment: db.lastSegment,
	}, next)
}

// lastSegment identifies the archived segment that ends where a machine's log begins.
func (db *DB) lastSegment(ctx context.Context, machine string) (s protection.Segment, ok bool) {
	name, id, _ := db.kinds.machineOf(machine)
	log := db.logOf(db.kinds.any(name), id)
	_, h, err := log.readHead(ctx)
	if err != nil || h.Base == 0 {
		return s, false
	}
	base, err := log.base(ctx, h.Base)
	if err != nil {
		return s, false
	}
	stored, _, _ := record.SplitMachineKey(machine)
	return protection.Segment{Kind: stored, ID: id, To: base.Seq, Digest: fmt.Sprintf("%x", base.Digest)}, true
}
