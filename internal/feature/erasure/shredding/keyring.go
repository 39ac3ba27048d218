// Package shredding encrypts each machine's stored data with a key that belongs to that machine
// alone. Once the key is deleted, the machine is unreadable in every copy of the file.
//
// The code calls such a key a secret; see record.Secret. To seal a value is to encrypt it, and to
// open a value is to decrypt it.
package shredding

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/run/async"
	"github.com/liap-tui/savepoint/internal/storage/record"
	"github.com/liap-tui/savepoint/internal/sys/safename"
	"github.com/liap-tui/savepoint/internal/threshold"
	"github.com/liap-tui/savepoint/keystore"
)

const storeTime = 10 * time.Second // timeout of a call to the key store

var mostKeys = threshold.New("erasure.mostKeys", 1<<16, 1) // maximum number of keys in one generation of the cache

// errSlow is the error for a group of writes whose calls to the key store together take longer than
// storeTime.
var errSlow = fmt.Errorf("the key store did not respond within %v", storeTime)

// Owner describes the database that creates and deletes the keys.
type Owner struct {
	Tag [4]byte // the start of the ID of each key that the database creates
	// CheckForeignDelete is called before deleting a key that another database may have created,
	// that is, a key whose ID does not start with Tag. It returns an error if the key must be kept,
	// because another database may need it.
	CheckForeignDelete func() error
}

// Keyring provides the keys of machines and caches the most recently used ones. It is safe for
// concurrent use.
type Keyring struct {
	store keystore.Store
	owner Owner

	mu         sync.Mutex
	young, old map[string]*record.Secret // by machine key; nil means that the machine is not encrypted
	changing   map[string]bool           // names for which a Put or Delete has not returned

	// unstored holds the new secrets that no stored head names yet. They cannot be evicted, because
	// nothing else says which key in the key store is theirs.
	unstored  map[string]*record.Secret
	encrypted uint64 // counts the secrets that have left unstored because they were stored

	// purging holds the secrets that were deleted from the key store while their machines are still
	// stored. They are used only for reading, so that a machine stays readable until its purge is
	// committed.
	purging map[string]*record.Secret

	// copies holds the secret of the copy outside the database that was last read for a machine.
	// After a restore, it can belong to another machine with the same ID, so it is used only where
	// a value names it.
	copies map[string]*record.Secret

	reading map[string]*reads // by machine key, while calls of get or getForCopy are running
}

// reads describes the running reads of one machine's secret.
type reads struct {
	running int
	changes int // how often the secret has been forgotten or replaced
}

func newKeyring(s keystore.Store) *Keyring {
	return &Keyring{
		store: s, young: map[string]*record.Secret{}, changing: map[string]bool{}, copies: map[string]*record.Secret{},
		unstored: map[string]*record.Secret{}, purging: map[string]*record.Secret{}, reading: map[string]*reads{},
	}
}

// lookUp returns the cached secret of a machine. If ok is true and s is nil, the machine is known
// to be unencrypted.
func (k *Keyring) lookUp(machine string) (s *record.Secret, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.cached(machine)
}

// matching returns a machine's cached secret if it has the given ID, and nil otherwise.
func (k *Keyring) matching(machine string, id record.SecretID) *record.Secret {
	if s, _ := k.lookUp(machine); s != nil && s.ID() == id {
		return s
	}
	return nil
}

// hasStored reports whether the secret with which a machine is stored is in the cache.
func (k *Keyring) hasStored(machine string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.young[machine] != nil || k.old[machine] != nil
}

// cached is like lookUp. k.mu must be held.
func (k *Keyring) cached(machine string) (s *record.Secret, ok bool) {
	if s, ok = k.unstored[machine]; ok {
		return s, ok
	}
	if s, ok = k.young[machine]; ok {
		return s, ok
	}
	if s, ok = k.old[machine]; ok {
		k.addToCache(machine, s)
	}
	return s, ok
}

// addToCache adds a secret to the cache. k.mu must be held.
func (k *Keyring) addToCache(machine string, s *record.Secret) {
	if len(k.young) >= mostKeys {
		k.old = k.young
		k.young = map[string]*record.Secret{}
	}
	k.young[machine] = s
}

// beginRead announces a read of a machine's secret. end must be called with the result, or nil. It
// calls keep with k.mu held, unless the secret has been deleted or replaced in the meantime: a
// machine that was purged and recreated would be written with a key that is gone.
func (k *Keyring) beginRead(machine string, keep func(machine string, s *record.Secret)) (end func(*record.Secret)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	all := k.reading[machine]
	if all == nil {
		all = new(reads)
		k.reading[machine] = all
	}
	all.running++
	before := all.changes
	return func(s *record.Secret) {
		k.mu.Lock()
		defer k.mu.Unlock()
		all.running--
		if all.running == 0 {
			delete(k.reading, machine)
		}
		if s != nil && all.changes == before {
			keep(machine, s)
		}
	}
}

// keepStored caches the secret with which a machine is stored. k.mu must be held.
func (k *Keyring) keepStored(machine string, s *record.Secret) {
	delete(k.unstored, machine)
	k.addToCache(machine, s)
}

// keepForCopy caches the secret of a copy. k.mu must be held.
func (k *Keyring) keepForCopy(machine string, s *record.Secret) {
	if k.copies[machine] == nil && len(k.copies) >= mostKeys {
		clear(k.copies)
	}
	k.copies[machine] = s
}

// outdateReads keeps the running reads of a machine's secret out of the cache. k.mu must be held.
func (k *Keyring) outdateReads(machine string) {
	if all := k.reading[machine]; all != nil {
		all.changes++
	}
}

// markStored makes a machine's new secret evictable, if the stored head is encrypted with it.
func (k *Keyring) markStored(machine string, head []byte) {
	id, encrypted := record.SecretOfHead(head)
	if !encrypted {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if s := k.unstored[machine]; s != nil && s.ID() == id {
		delete(k.unstored, machine)
		k.addToCache(machine, s)
		k.encrypted++
	}
}

// encryptions returns the number of new secrets that have been stored, for markUnencrypted.
func (k *Keyring) encryptions() uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.encrypted
}

// markUnencrypted records in the cache that a machine is not encrypted, and returns nil. But if a
// concurrent write has just created a secret for the machine, markUnencrypted keeps that secret and
// returns it. Otherwise the next write would create a second secret.
//
// before is the result of encryptions from before the machine's head was read. If it has changed,
// such a secret may have been evicted already, so nothing is recorded.
func (k *Keyring) markUnencrypted(machine string, before uint64) *record.Secret {
	k.mu.Lock()
	defer k.mu.Unlock()
	s, ok := k.cached(machine)
	if !ok && k.encrypted == before {
		k.addToCache(machine, nil)
	}
	return s
}

// unmarkUnencrypted undoes markUnencrypted, for a machine that another process has encrypted.
func (k *Keyring) unmarkUnencrypted(machine string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if s, ok := k.cached(machine); ok && s == nil {
		delete(k.young, machine)
		delete(k.old, machine)
	}
}

func (k *Keyring) forget(machine string) {
	k.mu.Lock()
	delete(k.unstored, machine)
	delete(k.young, machine)
	delete(k.old, machine)
	delete(k.copies, machine)
	k.outdateReads(machine)
	k.mu.Unlock()
}

// beginPurge sets aside the secret of a machine that is about to be purged. Readers can use the
// secret until endPurge, even after it has been deleted from the key store.
func (k *Keyring) beginPurge(ctx context.Context, machine string, id record.SecretID) {
	s := k.matching(machine, id)
	if s == nil { // It may have been evicted, however recently it was used.
		s, _ = k.fetch(ctx, machine, id) // A machine whose key is unavailable can still be purged.
	}
	if s != nil {
		k.mu.Lock()
		k.purging[machine] = s
		k.mu.Unlock()
	}
}

func (k *Keyring) endPurge(machine string) {
	k.mu.Lock()
	delete(k.purging, machine)
	k.mu.Unlock()
}

// ofPurging returns the secret that beginPurge has set aside for a machine, or nil.
func (k *Keyring) ofPurging(machine string) *record.Secret {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.purging[machine]
}

// NameOf returns the name of a secret in the key store. The name includes the secret's ID, so that
// two databases never use the same name. The separator is a NUL byte, which cannot occur in a
// machine's ID.
func NameOf(machine string, secret record.SecretID) string {
	kind, id, _ := record.SplitMachineKey(machine)
	return safename.Path(kind, fmt.Sprintf("%s\x00%x", id, secret))
}

// firstNameOf returns the name under which the first release of savepoint kept a machine's secret
// in the key store. Unlike the result of NameOf, this name is the same for every database.
func firstNameOf(machine string) string {
	kind, id, _ := record.SplitMachineKey(machine)
	return safename.FirstPath(kind, id)
}

// noKey wraps the reason why a machine's key is unavailable in an error that matches
// keystore.ErrNoKey.
func noKey(machine string, why error) error {
	kind, id, _ := record.SplitMachineKey(machine)
	return fmt.Errorf("%w: %s %q: %w", keystore.ErrNoKey, kind, id, why)
}

// get fetches the secret with which a machine is stored, and caches it for reads and writes. Any
// error matches keystore.ErrNoKey.
func (k *Keyring) get(ctx context.Context, machine string, id record.SecretID) (*record.Secret, error) {
	end := k.beginRead(machine, k.keepStored)
	s, err := k.fetch(ctx, machine, id)
	end(s)
	return s, err
}

// getForCopy is like get, for data from outside the database. The secret does not become the
// machine's.
func (k *Keyring) getForCopy(ctx context.Context, machine string, id record.SecretID) (*record.Secret, error) {
	end := k.beginRead(machine, k.keepForCopy)
	s, err := k.fetch(ctx, machine, id)
	end(s)
	return s, err
}

// fetch returns a secret from k.copies, or else from the key store. It caches nothing.
func (k *Keyring) fetch(ctx context.Context, machine string, id record.SecretID) (*record.Secret, error) {
	k.mu.Lock()
	s := k.copies[machine]
	k.mu.Unlock()
	if s != nil && s.ID() == id {
		return s, nil
	}
	s, _, err := k.find(ctx, machine, id)
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("the machine's key is not in the key store: the machine has since been purged, or this is the wrong key store: %w", err)
	}
	if err != nil {
		return nil, noKey(machine, err)
	}
	return s, nil
}

// find reads a machine's secret from the key store, and also returns the name under which it is
// stored. It tries NameOf first, and then firstNameOf.
func (k *Keyring) find(ctx context.Context, machine string, id record.SecretID) (s *record.Secret, name string, err error) {
	for _, name = range []string{NameOf(machine, id), firstNameOf(machine)} {
		if s, err = k.read(ctx, name); err == nil && s.ID() != id {
			err = errOtherKey
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return s, name, err
		}
	}
	return nil, "", err
}

// Finder returns a function that looks up the secrets of machines, for code that reads a file
// without an Engine. The function returns nil if the key store has no usable secret, and an error
// if the call to the key store failed.
func Finder(s keystore.Store) func(ctx context.Context, machine string, id record.SecretID) (*record.Secret, error) {
	r := newKeyring(s)
	return func(ctx context.Context, machine string, id record.SecretID) (*record.Secret, error) {
		found, _, err := r.find(ctx, machine, id)
		switch {
		case err == nil:
			return found, nil
		case isUnusableKey(err):
			return nil, nil
		}
		return nil, noKey(machine, err)
	}
}

// isUnusableKey reports whether err means that the key store has answered, but has no usable
// secret.
func isUnusableKey(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, errOtherKey) || errors.Is(err, errUnreadable)
}

// readBytes returns the stored form of the secret with the given name.
func (k *Keyring) readBytes(ctx context.Context, name string) ([]byte, error) {
	var b []byte
	err := k.call(ctx, "Get", func(ctx context.Context) error {
		found, err := k.store.Get(ctx, name)
		if err == nil {
			b = found
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return b, nil
}

// read returns the secret with the given name.
func (k *Keyring) read(ctx context.Context, name string) (*record.Secret, error) {
	b, err := k.readBytes(ctx, name)
	if err != nil {
		return nil, err
	}
	s, err := record.ParseSecret(b)
	if err != nil {
		err = fmt.Errorf("%w: %w", errUnreadable, err)
	}
	return s, err
}

// errUnreadable means that the key store returned something that is not a valid key.
var errUnreadable = errors.New("the key is corrupt")

// has reports whether the key store still has a secret.
func (k *Keyring) has(ctx context.Context, machine string, id record.SecretID) bool {
	_, _, err := k.find(ctx, machine, id)
	return err == nil
}

// call runs fn, which calls the given method of the key store, and waits at most storeTime for it.
// fn runs in its own goroutine, because the key store is application code and may block, panic or
// call runtime.Goexit. The error is an errs.KeyStoreFailure unless the key is missing or refused.
func (k *Keyring) call(ctx context.Context, method string, fn func(ctx context.Context) error) (err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, storeTime, fmt.Errorf("the key store's %s did not return within %v", method, storeTime))
	defer cancel()
	select {
	case err = <-async.Call("the key store's "+method, func() error { return fn(ctx) }):
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	refused := errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported)
	if err == nil || refused || errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return errs.KeyStoreFailure{Err: err}
}

// change is like call, for a Put or Delete of the key with the given name. It fails if an earlier
// Put or Delete of that name has timed out but is still running, because the earlier call could
// take effect after this one.
func (k *Keyring) change(ctx context.Context, method, name string, fn func(ctx context.Context) error) error {
	k.mu.Lock()
	running := k.changing[name]
	k.changing[name] = true
	k.mu.Unlock()
	if running {
		return errs.KeyStoreFailure{Err: errors.New("an earlier key store call for this machine has not returned yet")}
	}
	return k.call(ctx, method, func(ctx context.Context) error {
		defer func() {
			k.mu.Lock()
			delete(k.changing, name)
			k.mu.Unlock()
		}()
		return fn(ctx)
	})
}

// create makes a new secret for a machine, stores it in the key store and caches it. The machine
// either has no secret yet, or is being recreated.
func (k *Keyring) create(ctx context.Context, machine string) error {
	b := record.NewSecret(k.owner.Tag)
	s, err := record.ParseSecret(b)
	if err == nil {
		name := NameOf(machine, s.ID())
		err = k.change(ctx, "Put", name, func(ctx context.Context) error { return k.store.Put(ctx, name, b) })
	}
	if err != nil {
		return noKey(machine, fmt.Errorf("the key cannot be stored in the key store: %w", err))
	}
	k.mu.Lock()
	k.unstored[machine] = s
	k.outdateReads(machine)
	k.mu.Unlock()
	return nil
}

// delete deletes a secret of a machine. It is not an error if the secret does not exist.
func (k *Keyring) delete(ctx context.Context, machine string, id record.SecretID) error {
	name := NameOf(machine, id)
	if id.Tag() != k.owner.Tag {
		var err error
		_, name, err = k.find(ctx, machine, id)
		switch {
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, errOtherKey): // already deleted
			k.forget(machine)
			return nil
		case err == nil, errors.Is(err, errUnreadable): // an unreadable key can still be deleted
			err = k.owner.CheckForeignDelete()
		}
		if err != nil {
			return noKey(machine, err)
		}
	}
	if err := k.change(ctx, "Delete", name, func(ctx context.Context) error { return k.store.Delete(ctx, name) }); err != nil {
		return noKey(machine, fmt.Errorf("the key cannot be deleted from the key store: %w", err))
	}
	k.forget(machine)
	return nil
}
