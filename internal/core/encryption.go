package core

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/keystore"
)

// NewSalt returns random bytes to include in a record of an erasable machine. The digest of a
// machine's records is part of its record.HeadToken. Without the salt, anyone who sees a token
// could use that digest to confirm a guess at the contents of a short record.
func NewSalt() []byte {
	b := make([]byte, 16)
	rand.Read(b)
	return b
}

// SealSnapshot encrypts a snapshot, as configured, for storage outside the file. machine is the
// machine's engine key.
func (db *DB) SealSnapshot(ctx context.Context, machine string, b []byte) ([]byte, error) {
	secret, err := db.SecretOf(ctx, machine)
	if err != nil {
		return nil, err
	}
	if secret != nil {
		b = secret.SealSnapshot(machine, b)
	}
	return db.OutsideKeys.SealSnapshot(machine, b), nil
}

// SecretOf returns the key of an erasable machine, or nil if the machine has none.
func (db *DB) SecretOf(ctx context.Context, machine string) (*record.Secret, error) {
	if db.Shredding == nil {
		return nil, nil
	}
	return db.Shredding.Secret(ctx, machine)
}

// OpenSnapshot reverses SealSnapshot.
func (db *DB) OpenSnapshot(ctx context.Context, machine string, b []byte) ([]byte, error) {
	b, err := db.OutsideKeys.OpenSnapshot(machine, b)
	if err != nil || db.Shredding == nil {
		return b, err
	}
	return db.Shredding.OpenSnapshot(ctx, machine, b)
}

// SealSegment encrypts a segment, as configured, for the archive.
func (db *DB) SealSegment(ctx context.Context, s *archive.Segment) (*archive.Segment, error) {
	secret, err := db.SecretOf(ctx, KeyOf(s.Kind, s.ID))
	if err != nil {
		return nil, err
	}
	if secret != nil {
		s = sealRecords(s, secret)
	}
	if db.Options.PlainArchive {
		return s, nil
	}
	return db.OutsideKeys.SealSegment(s), nil
}

// sealRecords encrypts the records of an erasable machine.
func sealRecords(s *archive.Segment, secret *record.Secret) *archive.Segment {
	sealed := *s
	key := KeyOf(s.Kind, s.ID)
	sealed.Base = secret.SealSnapshot(key, s.Base)
	sealed.Records = make([]archive.Record, len(s.Records))
	for i, r := range s.Records {
		r.Bytes = secret.SealEvent(key, r.Seq, r.Bytes)
		sealed.Records[i] = r
	}
	return &sealed
}

// OpenSegment decrypts a segment from the archive, in place.
func (db *DB) OpenSegment(ctx context.Context, s *archive.Segment) (err error) {
	if err := db.OutsideKeys.OpenSegment(s); err != nil {
		return err
	}
	if db.Shredding == nil {
		return nil
	}
	key := KeyOf(s.Kind, s.ID)
	s.Base, err = db.Shredding.OpenSnapshot(ctx, key, s.Base)
	if err != nil {
		return err
	}
	for i := range s.Records {
		r := &s.Records[i]
		r.Bytes, err = db.Shredding.OpenEvent(ctx, key, r.Seq, r.Bytes)
		if err != nil {
			return err
		}
	}
	return nil
}

// IsKeyMissing reports whether err means that the key store has no key for a machine.
func IsKeyMissing(err error) bool {
	return errors.Is(err, keystore.ErrNoKey) && errors.Is(err, fs.ErrNotExist)
}

// IsKeyUnreadable reports whether err means that a key that may exist could not be read.
func IsKeyUnreadable(err error) bool {
	return errors.Is(err, keystore.ErrNoKey) && !IsKeyMissing(err)
}

// SealedEngine returns the engine below the layer that encrypts erasable machines. Reading from it
// returns those machines still encrypted.
func (db *DB) SealedEngine() engine.Engine {
	if db.Shredding != nil {
		return db.Shredding.Inner()
	}
	return db.Engine
}
