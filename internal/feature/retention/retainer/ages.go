package retainer

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/liap-tui/savepoint/internal/storage/notes"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// This file tells how old the records of a database are, without a wall clock.
//
// A [Clock] counts the time for which the database has been open, over all restarts. Each retention
// pass leaves an age mark: the latest position, and the clock's reading. The records up to that
// position are at least as old as the mark. Jumps of the wall clock and time during which the
// database is closed do not count, and every inaccuracy makes a record count as younger than it is.

// clockEnv is what a Clock needs from its database to load and save its note.
type clockEnv struct {
	Notes  notes.Store
	Shared bool                   // other processes store the note too
	Limits func() []time.Duration // see [Clock.Mark]; needed if Shared is set
}

// A Clock measures the age of records. It is safe for concurrent use.
type Clock struct {
	start time.Time // of this process; only its monotonic part is used

	mu     sync.Mutex
	loaded bool
	before time.Duration // the clock's reading at start
	saved  time.Duration // from start to the latest Save
	marks  []ageMark     // ascending
}

// An ageMark states that the records up to Pos had been stored when the clock read Open. The last
// mark may repeat the position before it; see [Clock.SinceMark].
type ageMark struct {
	Pos  uint64
	Open time.Duration
}

// note is the stored form of a Clock.
type note struct {
	Open  time.Duration
	Marks []ageMark
}

var storedNote = notes.Declare[note](notes.Spec{Name: record.NoteAges, What: "the list of record ages for retention", IfCorrupt: notes.Warn,
	Effect: "the age of every record starts again from zero: nothing is lost, but old records are kept longer"})

// maxMarks is the number of age marks beyond which Mark drops one for each that it adds.
const maxMarks = 512

// newClock returns a Clock that counts from now. Load adds the time of earlier processes.
func newClock() *Clock { return &Clock{start: time.Now()} }

// Load reads the stored note. Unless the note is shared, only the first successful call does
// anything.
func (c *Clock) Load(ctx context.Context, env clockEnv) error {
	c.mu.Lock()
	loaded := c.loaded
	c.mu.Unlock()
	if loaded && !env.Shared {
		return nil
	}
	if loaded { // The Clock keeps its age marks, so a corrupt note no longer costs anything.
		env.Notes.Log = slog.New(slog.DiscardHandler)
	}
	n, err := storedNote.Read(ctx, env.Notes)
	if err != nil {
		return fmt.Errorf("read record ages: %w", err)
	}
	var limits []time.Duration
	if env.Shared {
		limits = env.Limits()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case env.Shared:
		c.catchUp(n)
		c.thin(limits)
	case !c.loaded:
		c.before = max(0, n.Open)
		c.marks = n.Marks
	}
	c.loaded = true
	return nil
}

// catchUp adopts the note of another process if its clock is ahead. The two processes have run at
// the same time, so their times do not add up. Either way, the later age marks of the clock that is
// behind are added to those of the other, and keep their ages.
func (c *Clock) catchUp(n note) {
	ahead := n.Open - c.now()
	if ahead <= 0 && c.loaded {
		c.marks = appendLater(c.marks, n.Marks, -ahead)
		return
	}
	ahead = max(0, ahead)
	c.before += ahead
	c.marks = appendLater(n.Marks, c.marks, ahead)
}

// appendLater appends the age marks of a clock that is behind by lag, if they have later positions.
func appendLater(marks, others []ageMark, lag time.Duration) []ageMark {
	for _, m := range others {
		if last := lastOf(marks); m.Pos > last.Pos {
			marks = append(marks, ageMark{m.Pos, max(last.Open, m.Open+lag)})
		}
	}
	return marks
}

// lastOf returns the last age mark, or the zero value if there is none.
func lastOf(marks []ageMark) ageMark {
	if len(marks) == 0 {
		return ageMark{}
	}
	return marks[len(marks)-1]
}

func (c *Clock) now() time.Duration { return c.before + time.Since(c.start) }

// Now returns for how long the database has been open in total.
func (c *Clock) Now() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now()
}

// Started reports whether any record has begun to age.
func (c *Clock) Started() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.marks) > 0
}

// SinceMark returns the time since the latest call of Mark, in this process or an earlier one. If
// no record has been marked, it returns the same as Now.
func (c *Clock) SinceMark() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now() - lastOf(c.marks).Open
}

// Mark notes that the records up to position pos exist by now, so that they start to age. limits
// are the ages that the caller passes to Older, for which the Clock stays most accurate.
func (c *Clock) Mark(pos uint64, limits []time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	pos = max(pos, lastOf(c.marks).Pos)
	if pos == 0 {
		return
	}
	if n := len(c.marks); n >= 2 && c.marks[n-1].Pos == c.marks[n-2].Pos {
		c.marks = c.marks[:n-1]
	}
	c.marks = append(c.marks, ageMark{pos, c.now()})
	c.thin(limits)
}

// thin drops the age marks beyond maxMarks.
func (c *Clock) thin(limits []time.Duration) {
	for len(c.marks) > maxMarks {
		i := c.leastUseful(limits)
		c.marks = slices.Delete(c.marks, i, i+1)
	}
}

// leastUseful returns the index of the age mark to drop, which is never the first or the last.
//
// Without a mark, its records count as only as old as the next mark, so they reach a limit late by
// at most the time between the mark's neighbors. leastUseful minimizes that delay as a fraction of
// the next limit that those records will reach. The marks thus end up evenly spaced below each
// limit, and the delay stays under 1% of a limit, or under half a percent for each limit if there
// are more than two. Beyond the longest limit a few marks remain, in case a limit is raised.
func (c *Clock) leastUseful(limits []time.Duration) (least int) {
	const beyond = 32 // An age mark beyond all limits is treated as if there were one at this many times its age.
	now := c.now()
	lowest := math.Inf(1)
	for i := 1; i < len(c.marks)-1; i++ {
		age := now - c.marks[i+1].Open
		next := math.Inf(1)
		for _, limit := range limits {
			if limit > age {
				next = min(next, float64(limit))
			}
		}
		if math.IsInf(next, 1) {
			next = beyond * float64(max(1, age))
		}
		if cost := float64(c.marks[i+1].Open-c.marks[i-1].Open) / next; cost < lowest {
			least = i
			lowest = cost
		}
	}
	return least
}

// Older returns the last position whose record is known to be at least as old as d, or 0 if there
// is none.
func (c *Clock) Older(d time.Duration) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	limit := c.now() - d
	n := sort.Search(len(c.marks), func(i int) bool { return c.marks[i].Open > limit })
	return lastOf(c.marks[:n]).Pos
}

// UntilSave returns how long it is until the next Save is due. A process that is killed loses the
// time since its last Save. So that this is a small part of its life, however long that is, saves
// are due after 5, 10, 20, 40 and 80 seconds, then each minute, and then whenever the process has
// run a sixteenth longer, but at least hourly.
func (c *Clock) UntilSave() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	longest := min(max(time.Minute, c.saved/16), time.Hour)
	doubling := min(c.saved, longest)
	interval := max(5*time.Second, doubling)
	return c.saved + interval - time.Since(c.start)
}

// Save calls Load, and then stores the clock's reading and its age marks.
func (c *Clock) Save(ctx context.Context, env clockEnv) error {
	err := c.Load(ctx, env)
	c.mu.Lock()
	c.saved = time.Since(c.start) // A failed attempt is not repeated at once.
	n := note{c.now(), slices.Clone(c.marks)}
	c.mu.Unlock()
	if err != nil {
		return err
	}
	if err := storedNote.Write(ctx, env.Notes, n); err != nil {
		return fmt.Errorf("store record ages: %w", err)
	}
	return nil
}
