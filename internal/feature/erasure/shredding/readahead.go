package shredding

import (
	"context"

	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// keyReaders is the number of keys that one call reads from the key store at the same time.
const keyReaders = 64

// A keyRef identifies the secret that a value is encrypted with.
type keyRef struct {
	machine string
	id      record.SecretID
}

// A readAhead provides the secrets for one page of heads or records. At the first secret that is
// not cached, it reads those of the rest of the page concurrently.
//
// The secrets go to the keyring's cache, and no read is left running while the caller handles a
// value. So the caller may purge a machine that comes later in the page.
type readAhead struct {
	keys  *Keyring
	refs  []keyRef         // of the page's encrypted values
	tried map[keyRef]error // the results of the reads so far
	works bool             // the key store has returned a key, and no read on its own has failed since
}

// get is like Keyring.get. A read that failed among others is repeated on its own, because the key
// store may limit concurrent requests. During an outage, it is not repeated.
func (a *readAhead) get(ctx context.Context, machine string, id record.SecretID) (*record.Secret, error) {
	ref := keyRef{machine, id}
	if _, tried := a.tried[ref]; !tried {
		a.read(ctx, ref)
	}
	if err := a.tried[ref]; err != nil {
		worthRepeating := a.works && !isUnusableKey(err)
		if !worthRepeating {
			return nil, err
		}
	}
	if s := a.keys.matching(machine, id); s != nil {
		return s, nil
	}
	s, err := a.keys.get(ctx, machine, id) // The read failed, or the secret was evicted or purged.
	a.tried[ref] = err
	if err != nil && !isUnusableKey(err) {
		a.works = false
	}
	return s, err
}

// read reads the secret first, and the uncached ones that follow it in the page. It starts no
// further reads once the key store fails, so that an outage is reported after a single timeout.
func (a *readAhead) read(ctx context.Context, first keyRef) {
	var due []keyRef
	listed := map[keyRef]bool{}
	for _, ref := range a.refs {
		if listed[ref] {
			continue
		}
		_, tried := a.tried[ref]
		followsFirst := len(due) > 0
		wanted := ref == first
		if !wanted && followsFirst && !tried {
			wanted = a.keys.matching(ref.machine, ref.id) == nil
		}
		if wanted {
			due = append(due, ref)
			listed[ref] = true
		}
	}
	results := make([]error, len(due))
	started := make([]bool, len(due))
	_ = parallel.Do(ctx, keyReaders, len(due), func(i int) (_ struct{}, err error) {
		_, err = a.keys.get(ctx, due[i].machine, due[i].id)
		started[i] = true
		results[i] = err
		return struct{}{}, err
	}, func(_ int, _ struct{}, err error) error {
		if isUnusableKey(err) {
			return nil
		}
		return err
	})
	if a.tried == nil {
		a.tried = map[keyRef]error{}
	}
	for i, ref := range due {
		if started[i] {
			a.tried[ref] = results[i]
			a.works = a.works || results[i] == nil
		}
	}
}
