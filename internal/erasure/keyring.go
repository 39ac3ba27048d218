// Package erasure encrypts what an engine stores of a machine with a key that belongs to the machine alone. Without the
// key nobody can read the machine any more, wherever copies of the file are.
package erasure

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/async"
	"github.com/liap-tui/savepoint/internal/record"
	"github.com/liap-tui/savepoint/internal/safename"
	"github.com/liap-tui/savepoint/keystore"
)

const (
	storeTime = 10 * time.Second // how long a call of the key store may take
	mostKeys  = 1 << 16          // in one generation of those in memory
)

// errSlow ends the calls of the key store that a group of writes needs.
var errSlow = fmt.Errorf("the key store has not returned for %v", storeTime)

// Owner is the database that keys belong to.
type Owner struct {
	Tag [4]byte // of its keys
	// Refuses returns why the database may not delete what does not have its tag, because another database may need it; nil if it may.
	Refuses func() error
}

// Keyring has the keys of machines. Those that were used last are in memory. All methods may be called from several goroutines.
type Keyring struct {
	store keystore.Store
	owner Owner

	mu         sync.Mutex
	young, old map[string]*record.Secret // by the machine's key; a nil secret: the machine is not encrypted
	changing   map[string]bool           // names for which a Put or Delete has not returned

	// purging holds the secrets that were deleted from the key store while their machines are still
	// stored. They are for reading only, so that a reader sees the machine until it is gone.
	purging map[string]*record.Secret
}

func newKeyring(s keystore.Store) *Keyring {
	return &Keyring{store: s, young: map[string]*record.Secret{}, changing: map[string]bool{}, purging: map[string]*record.Secret{}}
}

// known returns a secret in memory.
func (r *Keyring) known(machine string) (s *record.Secret, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s, ok = r.young[machine]; ok {
		return s, ok
	}
	if s, ok = r.old[machine]; ok {
		r.keep(machine, s)
	}
	return s, ok
}

// keep keeps a secret in memory. r.mu is held.
func (r *Keyring) keep(machine string, s *record.Secret) {
	if len(r.young) >= mostKeys {
		r.young, r.old = map[string]*record.Secret{}, r.young
	}
	r.young[machine] = s
}

func (r *Keyring) set(machine string, s *record.Secret) {
	r.mu.Lock()
	r.keep(machine, s)
	r.mu.Unlock()
}

// setPlain records that a machine was found unencrypted, and returns nil. If a write has created its
// secret in the meantime, it returns that instead: the next write would otherwise create a second one.
func (r *Keyring) setPlain(machine string) *record.Secret {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, ok := r.young[machine]
	if !ok {
		s = r.old[machine]
	}
	r.keep(machine, s)
	return s
}

func (r *Keyring) forget(machine string) {
	r.mu.Lock()
	delete(r.young, machine)
	delete(r.old, machine)
	r.mu.Unlock()
}

// beginPurge keeps the secret of a machine for readers until endPurge, whatever the key store holds.
func (r *Keyring) beginPurge(machine string) {
	if s, _ := r.known(machine); s != nil {
		r.mu.Lock()
		r.purging[machine] = s
		r.mu.Unlock()
	}
}

func (r *Keyring) endPurge(machine string) {
	r.mu.Lock()
	delete(r.purging, machine)
	r.mu.Unlock()
}

// ofPurging returns the secret that beginPurge has kept, or nil.
func (r *Keyring) ofPurging(machine string) *record.Secret {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.purging[machine]
}

// nameOf returns the name of a secret in the key store. It has the id of the secret, so that two databases never have the same name for theirs: no id of a machine
// has the character before it.
func nameOf(machine string, secret record.SecretID) string {
	kind, id, _ := record.SplitMachineKey(machine)
	return safename.Path(kind, fmt.Sprintf("%s\x00%x", id, secret))
}

// firstNameOf returns the name that the first released version gave the secret of a machine, of whatever database.
func firstNameOf(machine string) string {
	kind, id, _ := record.SplitMachineKey(machine)
	return safename.FirstPath(kind, id)
}

// noKey returns why there is no key of a machine. The error matches keystore.ErrNoKey.
func noKey(machine string, why error) error {
	kind, id, _ := record.SplitMachineKey(machine)
	return fmt.Errorf("%w: %s %q: %w", keystore.ErrNoKey, kind, id, why)
}

// get returns a secret of a machine from the key store. The error matches keystore.ErrNoKey.
func (r *Keyring) get(ctx context.Context, machine string, id record.SecretID) (*record.Secret, error) {
	s, _, err := r.find(ctx, machine, id)
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("the key store has none: the machine was purged since, or this is not its key store: %w", err)
	}
	if err != nil {
		return nil, noKey(machine, err)
	}
	r.set(machine, s)
	return s, nil
}

// find returns a secret, and the name that the key store has for it.
func (r *Keyring) find(ctx context.Context, machine string, id record.SecretID) (s *record.Secret, name string, err error) {
	for _, name = range []string{nameOf(machine, id), firstNameOf(machine)} {
		if s, err = r.read(ctx, name); err == nil && s.ID() != id {
			err = errOtherKey
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return s, name, err
		}
	}
	return nil, "", err
}

// Finder returns a function that finds secrets of machines, for those who read a file without an Engine. It returns nil where the key store
// has none that can be used; an error means that the key store could not be asked.
func Finder(s keystore.Store) func(ctx context.Context, machine string, id record.SecretID) (*record.Secret, error) {
	r := newKeyring(s)
	return func(ctx context.Context, machine string, id record.SecretID) (*record.Secret, error) {
		found, _, err := r.find(ctx, machine, id)
		switch {
		case err == nil:
			return found, nil
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, errOtherKey), errors.Is(err, errUnreadable):
			return nil, nil
		}
		return nil, noKey(machine, err)
	}
}

// read returns the secret that has a name.
func (r *Keyring) read(ctx context.Context, name string) (*record.Secret, error) {
	var b []byte
	err := r.call(ctx, "Get", func(ctx context.Context) error {
		found, err := r.store.Get(ctx, name)
		if err == nil {
			b = found
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	s, err := record.ParseSecret(b)
	if err != nil {
		err = fmt.Errorf("%w: %w", errUnreadable, err)
	}
	return s, err
}

// errUnreadable says that the key store has returned something that is no key.
var errUnreadable = errors.New("the key is damaged")

// has reports whether the key store still has a secret.
func (r *Keyring) has(ctx context.Context, machine string, id record.SecretID) bool {
	_, _, err := r.find(ctx, machine, id)
	return err == nil
}

// call calls the key store, which is code of the program: it may block, panic or end its goroutine.
func (r *Keyring) call(ctx context.Context, method string, fn func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, storeTime, fmt.Errorf("%s of the key store has not returned for %v", method, storeTime))
	defer cancel()
	select {
	case err := <-async.Call(method+" of the key store", func() error { return fn(ctx) }):
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// change is call for a Put or Delete of a name. While one that nobody waits for any more still runs, another is refused: the
// older one could take effect after it.
func (r *Keyring) change(ctx context.Context, method, name string, fn func(ctx context.Context) error) error {
	r.mu.Lock()
	running := r.changing[name]
	r.changing[name] = true
	r.mu.Unlock()
	if running {
		return errors.New("an earlier call of the key store for this machine has not returned")
	}
	return r.call(ctx, method, func(ctx context.Context) error {
		defer func() {
			r.mu.Lock()
			delete(r.changing, name)
			r.mu.Unlock()
		}()
		return fn(ctx)
	})
}

// make makes the secret of a machine that has none yet, or begins again.
func (r *Keyring) make(ctx context.Context, machine string) error {
	b := record.NewSecret(r.owner.Tag)
	s, err := record.ParseSecret(b)
	if err == nil {
		name := nameOf(machine, s.ID())
		err = r.change(ctx, "Put", name, func(ctx context.Context) error { return r.store.Put(ctx, name, b) })
	}
	if err != nil {
		return noKey(machine, fmt.Errorf("the key store does not take it: %w", err))
	}
	r.set(machine, s)
	return nil
}

// delete deletes a secret of a machine. That there is none is not an error.
func (r *Keyring) delete(ctx context.Context, machine string, id record.SecretID) error {
	name := nameOf(machine, id)
	if id.Tag() != r.owner.Tag {
		var err error
		_, name, err = r.find(ctx, machine, id)
		switch {
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, errOtherKey): // it was deleted before
			r.forget(machine)
			return nil
		case err == nil, errors.Is(err, errUnreadable): // what cannot be read can be deleted
			err = r.owner.Refuses()
		}
		if err != nil {
			return noKey(machine, err)
		}
	}
	if err := r.change(ctx, "Delete", name, func(ctx context.Context) error { return r.store.Delete(ctx, name) }); err != nil {
		return noKey(machine, fmt.Errorf("the key store does not delete it: %w", err))
	}
	r.forget(machine)
	return nil
}
