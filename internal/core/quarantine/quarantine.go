// Package quarantine remembers the machines whose rebuild has failed, so that each call on them
// returns the reason instead of trying again. A load calls [Set.Refuse] first, and [Set.Add] or
// [Set.AddFault] if it fails.
package quarantine

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/savepoint"
)

// retryAfter is the time from a failed rebuild of a machine to the next try.
const retryAfter = 10 * time.Second

// A Set holds the machines that could not be rebuilt. It is kept only in memory, so every
// machine is tried again after the file is reopened. It is safe for concurrent use.
type Set struct {
	mu  sync.Mutex
	all map[machine]*entry
}

type machine struct{ kind, id string }

type entry struct {
	err   *savepoint.QuarantineError // nil if the application is at fault, which does not count as quarantine
	fault error                      // the application's error
	tried time.Time                  // when the last rebuild failed; its monotonic part is used
}

// New returns an empty Set.
func New() *Set { return &Set{all: map[machine]*entry{}} }

// Add quarantines a machine, or records that a quarantined one has failed again, and returns the
// *QuarantineError.
func (q *Set) Add(kind, id string, cause error) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	key := machine{kind, id}
	e := q.all[key]
	if e == nil || e.err == nil {
		e = &entry{err: &savepoint.QuarantineError{Kind: kind, ID: id, Since: time.Now()}}
		q.all[key] = e
	}
	e.err = &savepoint.QuarantineError{Kind: kind, ID: id, Since: e.err.Since, Cause: cause}
	e.tried = time.Now()
	return e.err
}

// AddFault records that a machine cannot be rebuilt because of a fault in the application rather
// than corruption, so that the rebuild is not retried on every call.
func (q *Set) AddFault(kind, id string, err error) {
	q.mu.Lock()
	q.all[machine{kind, id}] = &entry{fault: err, tried: time.Now()}
	q.mu.Unlock()
}

// Refuse returns the error from a machine's last failed rebuild, or nil if there is none or it is
// time to try another rebuild.
func (q *Set) Refuse(kind, id string) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.all[machine{kind, id}]
	if e == nil || time.Since(e.tried) >= retryAfter {
		return nil
	}
	if e.err == nil {
		return e.fault
	}
	return e.err
}

// Has reports whether a machine is quarantined or cannot be rebuilt by the application.
func (q *Set) Has(kind, id string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.all[machine{kind, id}] != nil
}

// Count returns the number of machines that are quarantined because of corruption, and the number
// that cannot be rebuilt because of a fault in the application.
func (q *Set) Count() (damaged, unusable int) {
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

// List returns the errors of the corrupt machines, ordered by kind and ID.
func (q *Set) List() []*savepoint.QuarantineError {
	q.mu.Lock()
	defer q.mu.Unlock()
	out := make([]*savepoint.QuarantineError, 0, len(q.all))
	for _, e := range q.all {
		if e.err != nil {
			out = append(out, e.err)
		}
	}
	slices.SortFunc(out, func(a, b *savepoint.QuarantineError) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.ID, b.ID))
	})
	return out
}

// Remove takes a machine out of quarantine and calls released, which must not use the set. It does
// nothing if the machine is not in the set.
func (q *Set) Remove(kind, id string, released func(id string)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if key := (machine{kind, id}); q.all[key] != nil {
		delete(q.all, key)
		released(id)
	}
}

// RemoveKind is like Remove for all machines of a kind.
func (q *Set) RemoveKind(kind string, released func(id string)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for key := range q.all {
		if key.kind == kind {
			delete(q.all, key)
			released(key.id)
		}
	}
}
