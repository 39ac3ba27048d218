package savepoint

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/codec"
)

// ages estimates the age of records without a wall clock. It periodically records a mark: the
// latest position, and the total time that the file has been open. Records up to that position are
// at least as old as the mark. Clock jumps and time during which the file is closed do not count.
type ages struct {
	mu     sync.Mutex
	loaded bool
	before time.Duration // for how long the file was open before this process
	start  time.Time     // of this process; only its monotonic part is used
	marks  []ageMark     // ascending
}

// An ageMark states that the records up to Pos had been stored when the file had been open for a
// total of Open.
type ageMark struct {
	Pos  uint64
	Open time.Duration
}

// ageNote is the stored form of ages.
type ageNote struct {
	Open  time.Duration
	Marks []ageMark
}

// maxAgeMarks is the maximum number of marks. Beyond it, every other mark is dropped, which can
// only make records count as younger than they are.
const maxAgeMarks = 512

// load reads the stored marks, unless it has done so before.
func (a *ages) load(ctx context.Context, db *DB) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.loaded {
		return nil
	}
	b, err := db.eng.Note(ctx, noteAges)
	if err != nil {
		return err
	}
	var n ageNote
	if b != nil {
		if err := codec.Unmarshal(b, &n); err != nil {
			db.log.Warn("cannot read the record ages for retention, so the age of every record starts again from zero: nothing is lost, but old records are kept longer", "error", err)
			n = ageNote{}
		}
	}
	if db.opt.Shared { // another process may have counted the time since this one started
		n.Open -= time.Since(a.start)
	}
	a.before, a.marks, a.loaded = max(0, n.Open), n.Marks, true
	return nil
}

// open returns for how long the file has been open in total.
func (a *ages) open() time.Duration { return a.before + time.Since(a.start) }

// mark notes that the records up to position pos exist by now, so that they start to age.
func (a *ages) mark(pos uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if n := len(a.marks); pos == 0 || n > 0 && a.marks[n-1].Pos >= pos {
		return
	}
	a.marks = append(a.marks, ageMark{pos, a.open()})
	if len(a.marks) > maxAgeMarks {
		thin := a.marks[:0]
		for i, m := range a.marks {
			if i%2 == 1 { // Keep the later of each pair, so that no record counts as older than it is.
				thin = append(thin, m)
			}
		}
		a.marks = thin
	}
}

// older returns the last position whose record is known to be older than d, or 0 if there is none.
func (a *ages) older(d time.Duration) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	limit := a.open() - d
	n, _ := slices.BinarySearchFunc(a.marks, limit, func(m ageMark, limit time.Duration) int {
		if m.Open <= limit {
			return -1
		}
		return 1
	})
	if n == 0 {
		return 0
	}
	return a.marks[n-1].Pos
}

// save stores the marks.
func (a *ages) save(ctx context.Context, db *DB) error {
	a.mu.Lock()
	n := ageNote{Open: a.open(), Marks: a.marks}
	b, err := codec.Marshal(&n)
	loaded := a.loaded
	a.mu.Unlock()
	if err == nil && loaded {
		err = db.setNote(ctx, noteAges, b)
	}
	if err != nil {
		return fmt.Errorf("store record ages: %w", err)
	}
	return nil
}
