package savepoint

import (
	"context"
	"crypto/rand"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bridge/boltbridge"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/storage/erasure"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// KeyUse reports how much of the file is encrypted with each key of [Options.Encryption], ordered
// by key ID. ID 0 stands for data that could be encrypted but is not. You can retire a key once it
// is needed neither by the file nor by any backup, archive or mirror that you want to keep.
//
// A key with no Values is one that [DB.Rekey] has replaced in the file, but that a restore of the
// latest state from the continuous backup still needs. It is listed until the backup has stored a
// new full copy.
//
// Like [DB.Buckets], KeyUse reads the entire file and also works on a read-only database. The error
// is ErrUnsupported if the engine does not support encryption.
func (db *DB) KeyUse(ctx context.Context) ([]engine.KeyUse, error) {
	return db.keys(ctx, "count the values under each key in", func(r engine.Rekeyer) ([]engine.KeyUse, error) { return r.KeyUse(ctx) })
}

// Rekey switches to the current key of [Options.Encryption] for all further writes. It then uses
// that key to encrypt all data in the file that is encrypted with an earlier key or not at all.
// Reads and writes continue in the meantime. Rekey returns the final result of [DB.KeyUse]; the
// file no longer needs any key that is not listed there. If Rekey fails or ctx is done, call it
// again to resume.
//
// If Rekey has replaced a key, it waits for the continuous backup to store a full copy, so that a
// restore of the latest state does not need that key either. Earlier points in time still do. If
// the backup is failing, or ctx is done during this wait, Rekey returns no error, but its result
// still lists the old key. The copy follows later, also after a restart.
//
// Archives and mirrors are not re-encrypted and still need the earlier keys. Free pages and the
// journal still hold data in its earlier form, until that space is reused or you call [DB.Vacuum].
// These leftovers are not copied into backups.
//
// The error matches ErrKey if Options.Encryption is not set or has no current key, and
// ErrUnsupported if the engine does not support encryption.
func (db *DB) Rekey(ctx context.Context) ([]engine.KeyUse, error) {
	// The result must be complete even if ctx has ended the wait for the backup.
	return db.keys(context.WithoutCancel(ctx), "encrypt", func(r engine.Rekeyer) ([]engine.KeyUse, error) {
		file := db.encryptedFile()
		if file != nil {
			if err := db.backup.RetireKeys(ctx, db.notes, file); err != nil {
				return nil, err
			}
		}
		use, err := r.Rekey(ctx)
		if err == nil {
			err = db.outside.Renew()
		}
		if err == nil && file != nil {
			err = db.backup.AwaitRelease(ctx, db.notes, file)
		}
		return use, err
	})
}

// encryptedFile returns the database's file if it is encrypted and was opened for writing, and nil
// otherwise.
func (db *DB) encryptedFile() boltbridge.File {
	if db.opt.Encryption == nil || db.opt.ReadOnly || db.report.ReadOnly != nil {
		return nil
	}
	return db.fileEngine()
}

// resumeRekey requests the full copy that the continuous backup still lacks if an earlier process
// ended soon after Rekey.
func (db *DB) resumeRekey() {
	if file := db.encryptedFile(); file != nil {
		if _, err := db.backup.ReleaseKeys(db.background, db.notes, file); err != nil {
			db.log.Warn("cannot find out whether the continuous backup needs replaced encryption keys: keep them, and call Rekey again", "error", err)
		}
	}
}

// keys calls call, and adds the keys that only the backup needs to its result.
func (db *DB) keys(ctx context.Context, doing string, call func(engine.Rekeyer) ([]engine.KeyUse, error)) ([]engine.KeyUse, error) {
	if db.closed.Load() {
		return nil, ErrClosed
	}
	r, ok := contract.As[engine.Rekeyer](db.eng)
	if !ok {
		return nil, outwardf("%s %s: %w: the engine does not support encryption", doing, db.path, ErrUnsupported)
	}
	use, err := call(r)
	if err == nil {
		use, err = db.backup.AddRetiredKeys(ctx, db.notes, use)
	}
	if err != nil {
		return nil, outwardf("%s %s: %w", doing, db.path, err)
	}
	return use, nil
}

// encryptMachines wraps the engine in the layer that encrypts machines of erasable kinds. It does
// nothing without a key store.
func (db *DB) encryptMachines(path string) {
	if db.opt.KeyStore != nil {
		db.erasure = erasure.New(db.eng, db.opt.KeyStore, db.opt.Engine == nil && path != Memory)
		db.eng = db.erasure
	}
}

// newSalt returns random bytes to include in a record of an erasable machine. The digest of a
// machine's records is part of its record.HeadToken. Without the salt, anyone who sees a token
// could use that digest to confirm a guess at the contents of a short record.
func newSalt() []byte {
	b := make([]byte, 16)
	rand.Read(b)
	return b
}

// sealSnapshot encrypts a snapshot, as configured, for storage outside the file.
func (db *DB) sealSnapshot(ctx context.Context, machine string, b []byte) ([]byte, error) {
	secret, err := db.secretOf(ctx, machine)
	if err != nil {
		return nil, err
	}
	if secret != nil {
		b = secret.SealSnapshot(machine, b)
	}
	return db.outside.SealSnapshot(machine, b), nil
}

// secretOf returns the key of an erasable machine, or nil if the machine has none.
func (db *DB) secretOf(ctx context.Context, machine string) (*record.Secret, error) {
	if db.erasure == nil {
		return nil, nil
	}
	return db.erasure.Secret(ctx, machine)
}

// openSnapshot reverses sealSnapshot.
func (db *DB) openSnapshot(ctx context.Context, machine string, b []byte) ([]byte, error) {
	b, err := db.outside.OpenSnapshot(machine, b)
	if err != nil || db.erasure == nil {
		return b, err
	}
	return db.erasure.OpenSnapshot(ctx, machine, b)
}

// sealSegment encrypts a segment, as configured, for the archive.
func (db *DB) sealSegment(ctx context.Context, s *archive.Segment) (*archive.Segment, error) {
	secret, err := db.secretOf(ctx, keyOf(s.Kind, s.ID))
	if err != nil {
		return nil, err
	}
	if secret != nil {
		s = sealRecords(s, secret)
	}
	if db.opt.PlainArchive {
		return s, nil
	}
	return db.outside.SealSegment(s), nil
}

// sealRecords encrypts the records of an erasable machine.
func sealRecords(s *archive.Segment, secret *record.Secret) *archive.Segment {
	sealed, key := *s, keyOf(s.Kind, s.ID)
	sealed.Base = secret.SealSnapshot(key, s.Base)
	sealed.Records = make([]archive.Record, len(s.Records))
	for i, r := range s.Records {
		r.Bytes = secret.SealEvent(key, r.Seq, r.Bytes)
		sealed.Records[i] = r
	}
	return &sealed
}

// openSegment decrypts a segment from the archive.
func (db *DB) openSegment(ctx context.Context, s *archive.Segment) (err error) {
	if err := db.outside.OpenSegment(s); err != nil || db.erasure == nil {
		return err
	}
	key := keyOf(s.Kind, s.ID)
	s.Base, err = db.erasure.OpenSnapshot(ctx, key, s.Base)
	for i := range s.Records {
		if r := &s.Records[i]; err == nil {
			r.Bytes, err = db.erasure.OpenEvent(ctx, key, r.Seq, r.Bytes)
		}
	}
	return err
}
