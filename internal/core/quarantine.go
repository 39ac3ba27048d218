package core

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/savepoint"
)

// retryQuarantined is the time from a failed rebuild of a machine to the next try.
const retryQuarantined = 10 * time.Second

// quarantine holds the machines that could not be rebuilt. It is kept only in memory, so every
// machine is tried again after the file is reopened.
type quarantine struct {
	mu  sync.Mutex
	all map[quarantineKey]*quarantineEntry
}

type quarantineKey struct{ kind, id string }

type quarantineEntry struct {
	err   *savepoint.QuarantineError // nil if the application is at fault, which does not count as quarantine
	fault error                      // the application's error
	tried time.Time                  // when the last rebuild failed; its monotonic part is used
}

func (q *quarantine) Init() { q.all = map[quarantineKey]*quarantineEntry{} }

// refuse returns the error from a machine's last failed rebuild, or nil if there is none or it is
// time to try another rebuild.
func (q *quarantine) refuse(k *Kind, id string) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.all[quarantineKey{k.Name, id}]
	if e == nil || time.Since(e.tried) >= retryQuarantined {
		return nil
	}
	if e.err == nil {
		return e.fault
	}
	return e.err
}

// addFault records that a machine cannot be rebuilt because of a fault in the application rather
// than corruption, so that the rebuild is not retried on every call.
func (q *quarantine) addFault(k *Kind, id string, err error) {
	q.mu.Lock()
	q.all[quarantineKey{k.Name, id}] = &quarantineEntry{fault: err, tried: time.Now()}
	q.mu.Unlock()
}

// add quarantines a machine, or records that a quarantined one has failed again, and returns the
// *QuarantineError.
func (q *quarantine) add(k *Kind, id string, cause error) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	key := quarantineKey{k.Name, id}
	e := q.all[key]
	if e == nil || e.err == nil {
		e = &quarantineEntry{err: &savepoint.QuarantineError{Kind: k.Name, ID: id, Since: time.Now()}}
		q.all[key] = e
	}
	e.err = &savepoint.QuarantineError{Kind: k.Name, ID: id, Since: e.err.Since, Cause: cause}
	e.tried = time.Now()
	return e.err
}

// count returns the number of machines that are quarantined because of corruption, and the number
// that cannot be rebuilt because of a fault in the application.
func (q *quarantine) count() (damaged, unusable int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, e := range q.all {
		if e.err != nil {
			damaged++
		} else {
			unusable++
		}
	}
	return damaged, unusable
}

// has reports whether a machine is quarantined or cannot be rebuilt by the application.
func (q *quarantine) has(k *Kind, id string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.all[quarantineKey{k.Name, id}] != nil
}

// Remove takes a machine out of quarantine, if it is in it. Its timer can fire again.
func (q *quarantine) Remove(k *Kind, id string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if key := (quarantineKey{k.Name, id}); q.all[key] != nil {
		delete(q.all, key)
		k.Timers.Recheck(id)
	}
}

// RemoveKind takes all machines of a kind out of quarantine.
func (q *quarantine) RemoveKind(k *Kind) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for key := range q.all {
		if key.kind == k.Name {
			delete(q.all, key)
			k.Timers.Recheck(key.id)
		}
	}
}

// Quarantined implements DB.Quarantined of the root package.
func (db *DB) Quarantined() []*savepoint.QuarantineError {
	db.Quarantine.mu.Lock()
	defer db.Quarantine.mu.Unlock()
	out := make([]*savepoint.QuarantineError, 0, len(db.Quarantine.all))
	for _, e := range db.Quarantine.all {
		if e.err != nil {
			out = append(out, e.err)
		}
	}
	slices.SortFunc(out, func(a, b *savepoint.QuarantineError) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.ID, b.ID))
	})
	return out
}
