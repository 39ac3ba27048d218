package bolt

import (
	"errors"
	"fmt"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/bolt/buckets"
	"github.com/liap-tui/savepoint/internal/bolt/layout"
	"github.com/liap-tui/savepoint/internal/bolt/ring"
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
	identity     layout.Identity
	session      layout.Session
	counters     layout.Counters
	lostCounters error // why counters had to be rebuilt
	counts       layout.Counts
	eras         []engine.Era
	journal      ring.Ring
	content      *buckets.ContentPass // nil if not all pages were checked
}

// read reads the part of the state that needs a transaction. It rebuilds corrupt counters in
// memory.
func (found *fileState) read(tx *buckets.Tx) error {
	if name := tx.Missing(); name != "" {
		return fmt.Errorf("%w: bucket %s is missing", engine.ErrCorrupt, name)
	}
	b := tx.Counters.Get(buckets.CountersKey)
	if b == nil {
		found.lostCounters = errors.New("the counters are missing")
	} else {
		found.counters, found.lostCounters = layout.ParseCounters(b)
	}
	if errors.Is(found.lostCounters, format.ErrNewer) {
		return fmt.Errorf("%w: counters: %w", engine.ErrNewer, found.lostCounters)
	}
	ahead, _ := layout.ParseAhead(tx) // ring.Ring.Read returns the error
	if last := layout.LastNumber(tx); found.lostCounters == nil && max(found.counters.Number, ahead.Number) < last {
		found.lostCounters = fmt.Errorf("the counter says that the last machine number assigned is %d, but the higher number %d is in use", found.counters.Number, last)
	}
	if found.lostCounters != nil {
		if err := layout.FindMisplacedCounters(tx); err != nil {
			return err
		}
		found.counters = layout.RebuildCounters(tx)
	}
	found.eras = layout.ReadEras(tx)
	found.counts = layout.LoadOrRecountHeads(tx, nil, found.counters.Machines)
	return found.journal.Read(tx, found.clean)
}
