package savepoint

import (
	"sync"
	"time"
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
	err   *QuarantineError // nil if the application is at fault, which does not count as quarantine
	fault error            // the application's error
	tried time.Time        // when the last rebuild failed; its monotonic part is used
}

func (q *quarantine) init() { q.all = map[quarantineKey]*quarantineEntry{} }

// refuse returns the error from a machine's last failed rebuild, or nil if there is none or it is
// time to try another rebuild.
func (q *quarantine) refuse(k *kind, id string) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.all[quarantineKey{k.name, id}]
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
func (q *quarantine) addFault(k *kind, id string, err error) {
	q.mu.Lock()
	q.all[quarantineKey{k.name, id}] = &quarantineEntry{fault: err, tried: time.Now()}
	q.mu.Unlock()
}

// add quarantines a machine, or records that a quarantined one has failed again, and returns the
// *QuarantineError.
func (q *quarantine) add(k *kind, id string, cause error) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	key := quarantineKey{k.name, id}
	e := q.all[key]
	if e == nil || e.err == nil {
		e = &quarantineEntry{err: &QuarantineError{Kind: k.name, ID: id, Since: time.Now()}}
		q.all[key] = e
	}
	e.err = &QuarantineError{Kind: k.name, ID: id, Since: e.err.Since, Cause: cause}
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
func (q *quarantine) has(k *kind, id string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.all[quarantineKey{k.name, id}] != nil
}

// remove takes a machine out of quarantine, if it is in it. Its timer can fire again.
func (q *quarantine) remove(k *kind, id string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if key := (quarantineKey{k.name, id}); q.all[key] != nil {
		delete(q.all, key)
		k.timers.Recheck(id)
	}
}

// removeKind takes all machines of a kind out of quarantine.
func (q *quarantine) removeKind(k *kind) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for key := range q.all {
		if key.kind == k.name {
			delete(q.all, key)
			k.timers.Recheck(key.id)
		}
	}
}
