package buckets

import (
	"errors"
	"maps"
	"slices"
	"sync"
)

// ChangedKeys is the set of keys that transactions have changed since a vacuum copied them. Each
// key is prefixed with its one-byte bucket number.
type ChangedKeys struct {
	mu     sync.Mutex
	bucket int // buckets with lower numbers are not copied yet, so their changes are ignored
	keys   map[string]struct{}
	full   bool
}

// mostChanged limits the number of tracked keys.
const mostChanged = 1 << 21

var errChangesTooFast = errors.New("the file changes faster than it can be copied: retry under less load")

func NewChangedKeys() *ChangedKeys {
	return &ChangedKeys{bucket: NumberLimit, keys: map[string]struct{}{}}
}

// Noted returns an empty list in which a transaction records the keys that it changes, to pass to
// committed later. It returns nil if c is nil, that is, if no vacuum is running.
func (c *ChangedKeys) Noted() *[]string {
	if c == nil {
		return nil
	}
	return new([]string)
}

// Committed adds to the set the keys that a committed transaction has changed. It does nothing if c
// is nil.
func (c *ChangedKeys) Committed(noted *[]string) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, key := range *noted {
		if int(key[0]) >= c.bucket && !c.full {
			c.keys[key] = struct{}{}
			c.full = len(c.keys) >= mostChanged
		}
	}
}

// Begin records that the vacuum starts to copy the given bucket, so that changes to the bucket are
// tracked from now on. Buckets are copied in descending order of their numbers.
func (c *ChangedKeys) Begin(bucket int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bucket = bucket
}

func (c *ChangedKeys) Len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.keys)
}

// Take returns the tracked keys in order, and clears the set.
func (c *ChangedKeys) Take() ([]string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.full {
		return nil, errChangesTooFast
	}
	keys := slices.Sorted(maps.Keys(c.keys))
	c.keys = map[string]struct{}{}
	return keys, nil
}
