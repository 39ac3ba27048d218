package pace

import (
	"sync"
	"time"
)

// InBubble reports whether the caller runs in a testing/synctest bubble. It detects the bubble's
// fake clock, whose times have no monotonic reading. Times from the real clock have one until the
// year 2157.
func InBubble() bool {
	now := time.Now()
	return now == now.Round(0)
}

// A Mutex is a lock that may be held while its holder sleeps. A sync.Mutex cannot be used that way
// under testing/synctest: a goroutine that waits for it stops the fake clock, so the sleeping
// holder would never wake up.
//
// Waiters get a Mutex in the order in which they arrived. The zero value is unlocked.
type Mutex struct {
	mu            sync.Mutex
	released      sync.Cond
	next, serving uint64 // tickets; they are equal if the lock is free
}

// Lock waits until m is free and locks it.
func (m *Mutex) Lock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.released.L == nil {
		m.released.L = &m.mu
	}
	ticket := m.next
	for m.next++; m.serving != ticket; {
		m.released.Wait()
	}
}

// TryLock locks m if it is free, and reports whether it did.
func (m *Mutex) TryLock() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.next != m.serving {
		return false
	}
	m.next++
	return true
}

// Unlock unlocks m. Any goroutine may call it.
func (m *Mutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.next == m.serving {
		panic("pace: unlock of unlocked Mutex")
	}
	m.serving++
	m.released.Broadcast()
}
