package exchange

import (
	"slices"
	"sync"
)

// maxCorrections is the number of runs of the command set that Corrections remembers.
const maxCorrections = 256

// Corrections holds the paths that the command set has recently assigned in the games of one kind.
// The log may not have them, because the kind stores no events or has been compacted.
type Corrections struct {
	mu     sync.Mutex
	recent []correction // oldest first
}

type correction struct {
	id       string
	from, to Stamp
	paths    []string
}

// Add records that assigning the paths leads from one stamp of a game to another. It does no harm
// if that write then fails.
func (c *Corrections) Add(id string, from, to Stamp, paths []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.recent = slices.DeleteFunc(c.recent, func(x correction) bool { return x.id == id && x.from == from })
	if len(c.recent) == maxCorrections {
		c.recent = slices.Delete(c.recent, 0, 1)
	}
	c.recent = append(c.recent, correction{id, from, to, paths})
}

// Between returns the paths whose assignment leads from one stamp of a game to another, and whether
// the game has also been redacted. ok is false if it may have had any other change.
func (c *Corrections) Between(id string, from, to Stamp) (paths []string, redacted, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, x := range c.recent {
		if x.id == id && from.Seq < to.Seq && from.sameRecords(x.from) {
			paths = append(paths, x.paths...)
			redacted = redacted || from != x.from
			from = x.to
		}
	}
	return paths, redacted || from != to, from.sameRecords(to)
}

// sameRecords reports whether two stamps of a game differ at most by a redaction.
func (s Stamp) sameRecords(t Stamp) bool {
	s.Digest = t.Digest
	return s == t
}
