package memtable

import (
	"slices"
	"sort"
	"strings"
	"sync"
)

// KeySet is a set of machine keys, stored as sorted runs. A key may occur in several runs. The
// runs are shared and must not be modified.
type KeySet [][]string

// Keys returns the keys in the memtable that have the prefix and are not less than from. Its cost
// depends on the keys added since the last call, not on the size of the memtable. t may be nil.
func (t *Table) Keys(prefix, from string) (runs KeySet) {
	if t == nil {
		return nil
	}
	t.mu.RLock()
	generations := slices.Clone(t.generations)
	active := t.active().keys // The other generations are frozen.
	t.mu.RUnlock()
	for i, gen := range generations {
		keys := active
		if i < len(generations)-1 {
			keys = gen.keys
		}
		for _, run := range gen.order.update(keys) {
			run = run[sort.SearchStrings(run, max(prefix, from)):]
			n := sort.Search(len(run), func(i int) bool { return !strings.HasPrefix(run[i], prefix) })
			if n > 0 {
				runs = append(runs, run[:n])
			}
		}
	}
	return runs
}

// First returns up to limit keys that are not less than from, in order and without duplicates.
func (r KeySet) First(from string, limit int) (keys []string) {
	for _, run := range r {
		run = run[sort.SearchStrings(run, from):]
		keys = mergeKeys(keys, run[:min(limit, len(run))])
		keys = keys[:min(limit, len(keys))]
	}
	return keys
}

// keyOrder sorts the keys of a generation on demand, so that writers do not pay for scans.
type keyOrder struct {
	mu     sync.Mutex
	runs   KeySet // each is more than twice as long as the next
	sorted int    // number of keys in runs
}

// update sorts the keys that were added since the last call, and returns sorted runs that together
// contain all of keys. Between calls, keys may only be appended to.
func (o *keyOrder) update(keys []string) KeySet {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.sorted < len(keys) {
		run := slices.Sorted(slices.Values(keys[o.sorted:]))
		n := len(o.runs)
		for ; n > 0 && len(o.runs[n-1]) <= 2*len(run); n-- {
			run = mergeKeys(o.runs[n-1], run)
		}
		o.runs = append(o.runs[:n:n], run)
		o.sorted = len(keys)
	}
	return o.runs
}

// mergeKeys returns the union of two sorted lists, in order. The result may be b itself.
func mergeKeys(a, b []string) []string {
	if len(a) == 0 {
		return b
	}
	out := make([]string, 0, len(a)+len(b))
	for len(a) > 0 && len(b) > 0 {
		switch c := strings.Compare(a[0], b[0]); {
		case c < 0:
			out = append(out, a[0])
			a = a[1:]
		case c > 0:
			out = append(out, b[0])
			b = b[1:]
		default:
			a = a[1:]
		}
	}
	return append(append(out, a...), b...)
}
