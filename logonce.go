package savepoint

import "sync"

// maxLoggedOnce is the number of distinct problems that a logOnce lets through.
const maxLoggedOnce = 1000

// A logOnce remembers which problems have been logged, so that each is logged only once. The zero
// value is ready to use, and it is safe for concurrent use.
type logOnce struct {
	mu   sync.Mutex
	seen map[string]bool
}

// first reports whether the problem named by key should be logged, and marks it as logged.
func (l *logOnce) first(key string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.seen[key] || len(l.seen) >= maxLoggedOnce {
		return false
	}
	if l.seen == nil {
		l.seen = map[string]bool{}
	}
	l.seen[key] = true
	return true
}
