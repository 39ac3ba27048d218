package bolt

import (
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/errs"
	"github.com/liap-tui/savepoint/internal/storage/format"
)

// fileState holds what Open reads from a file. The fields clean, original and copied, and the
// journal's ID, are set before bbolt opens the file.
type fileState struct {
	clean        bool
	original     bool      // it is not a copy
	copied       bool      // it is a copy, possibly taken during writes; if both fields are false, the origin is unknown
	changed      time.Time // the file's change time, before Open wrote anything
	end          int64     // the offset at which the pages end
	identity     fileIdentity
	session      session
	counters     fileCounters
	lostCounters error // why counters had to be rebuilt
	counts       headCounts
	eras         []engine.Era
	journal      journalState
	content      *contentPass // nil if not all pages were checked
}

// read reads the part of the state that needs a transaction. It rebuilds corrupt counters in
// memory.
func (found *fileState) read(tx *txn) error {
	if name := tx.missing(); name != "" {
		return fmt.Errorf("%w: bucket %s is missing", engine.ErrCorrupt, name)
	}
	b := tx.counters.get(countersLast)
	if b == nil {
		found.lostCounters = errors.New("the counters are missing")
	} else {
		found.counters, found.lostCounters = parseCounters(b)
	}
	if errors.Is(found.lostCounters, format.ErrNewer) {
		return fmt.Errorf("%w: counters: %w", engine.ErrNewer, found.lostCounters)
	}
	ahead, _ := parseAhead(tx) // journalState.read returns the error
	if last := lastNumber(tx); found.lostCounters == nil && max(found.counters.number, ahead.number) < last {
		found.lostCounters = fmt.Errorf("the counter says that the last machine number assigned is %d, but the higher number %d is in use", found.counters.number, last)
	}
	if found.lostCounters != nil {
		if err := findMisplacedCounters(tx); err != nil {
			return err
		}
		found.counters = recount(tx)
	}
	found.eras = readEras(tx)
	found.counts = loadOrRecountHeads(tx, nil, found.counters.machines)
	return found.journal.read(tx, found.clean)
}

// findMisplacedCounters returns an error if the counters are in another bucket. That bucket has then
// lost its own entries, and the checksums that would reveal the loss are missing too.
func findMisplacedCounters(tx *txn) error {
	for _, t := range tx.summed() {
		if _, err := parseCounters(t.get(countersLast)); err == nil {
			return fmt.Errorf("%w: the page of the counters has replaced that of bucket %s: %w", engine.ErrCorrupt, t.name, errs.ErrSalvage)
		}
	}
	return nil
}

// lastNumber returns the highest machine number that has events or snapshots.
func lastNumber(tx *txn) uint64 {
	var last uint64
	for _, t := range []*tree{&tx.events, &tx.snapshots} {
		cur := t.cursor()
		k, v := cur.last()
		for k != nil && !headerMatchesKey(k, v) {
			k, v = cur.prev()
		}
		if n, _, _, ok := splitValueKey(k); ok {
			last = max(last, n)
		}
	}
	return last
}

// recount rebuilds the counters from the heads and the keys of events and snapshots.
func recount(tx *txn) fileCounters {
	c := fileCounters{number: lastNumber(tx)}
	cur := tx.machines.cursor()
	for k, v := cur.first(); k != nil; k, v = cur.next() {
		c.machines++
		if h, err := parseHead(v, k); err == nil {
			c.number = max(c.number, h.number)
			c.pos = max(c.pos, h.pos)
		}
	}
	c.number += counterSlack
	c.pos += counterSlack
	return c
}

// counterSlack is added to rebuilt counters: purged machines may have used numbers
// and positions above the highest ones that are found.
const counterSlack = 1 << 40
