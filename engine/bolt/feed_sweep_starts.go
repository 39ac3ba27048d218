package bolt

import (
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/threshold"
)

// logStarts holds results of firstStoredOf, by machine number. A later trim or purge only makes a
// sweep that uses them keep more entries. After a restore they must not be used.
type logStarts map[uint64]uint64

// mostLogStarts is the number of machines above which a vacuum's sweep discards its logStarts.
var mostLogStarts = threshold.New("bolt.mostLogStarts", 1<<17, 1)

// of returns the result of firstStoredOf.
func (l logStarts) of(tx *txn, number uint64) uint64 {
	first, known := l[number]
	if !known {
		first = firstStoredOf(tx, number)
		l[number] = first
	}
	return first
}

// purgedMachine is the result of firstStoredOf for a machine that was purged.
const purgedMachine = 0

// firstStoredOf returns the seq of a machine's first stored event, engine.All if it has none, or
// purgedMachine. If a corrupt key may hide events, it returns 1, so that none counts as removed.
func firstStoredOf(tx *txn, number uint64) uint64 {
	start := appendValueKey(nil, number, 0)
	cur := tx.events.cursor()
	k, v := cur.seek(start)
	n, seq, _, _ := splitValueKey(k)
	if (n == number && seq <= 1) || (k != nil && !headerMatchesKey(k, v)) {
		return 1
	}
	if k == nil {
		k, v = cur.last()
	} else {
		k, v = cur.prev()
	}
	if k != nil && !headerMatchesKey(k, v) {
		return 1
	}
	if n == number {
		return seq
	}
	if tx.numbers.get(appendNumberKey(nil, number)) == nil {
		return purgedMachine
	}
	return engine.All
}
