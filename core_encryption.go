package savepoint

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/contract"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/keystore"
)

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
	sealed := *s
	key := keyOf(s.Kind, s.ID)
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
	if err := db.outside.OpenSegment(s); err != nil {
		return err
	}
	if db.erasure == nil {
		return nil
	}
	key := keyOf(s.Kind, s.ID)
	s.Base, err = db.erasure.OpenSnapshot(ctx, key, s.Base)
	if err != nil {
		return err
	}
	for i := range s.Records {
		r := &s.Records[i]
		r.Bytes, err = db.erasure.OpenEvent(ctx, key, r.Seq, r.Bytes)
		if err != nil {
			return err
		}
	}
	return nil
}

// keyMissing reports whether the key store has no key for a machine.
func keyMissing(err error) bool {
	return errors.Is(err, keystore.ErrNoKey) && errors.Is(err, fs.ErrNotExist)
}

// keyStoreFailed reports whether a key that may exist could not be read.
func keyStoreFailed(err error) bool { return errors.Is(err, keystore.ErrNoKey) && !keyMissing(err) }
