// Package logonce keeps a problem that recurs from filling the log.
package logonce

import "sync"

// limit is the number of distinct problems that a Set lets through.
const limit = 1000

// A Set remembers which problems have been logged, so that each is logged only once. The zero
// value is ready to use, and it is safe for concurrent use.
type Set struct {
	mu   sync.Mutex
	seen map[string]bool
}

// First reports whether the problem named by key should be logged, and marks it as logged.
func (l *Set) First(key string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.seen[key] || len(l.seen) >= limit {
		return false
	}
	if l.seen == nil {
		l.seen = map[string]bool{}
	}
	l.seen[key] = true
	return true
}
