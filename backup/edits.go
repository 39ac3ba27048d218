package backup

import (
	"context"
	"errors"
	"slices"

	"github.com/liap-tui/savepoint/engine"
)

// An edit is a write that removes or rewrites data without adding a record: a purge, a redaction or
// a compaction, for example. An edit does not advance the position, so a position alone does not
// identify a state of the database.

// A tail says whether the last write before a full copy added a record or was an edit, such as a
// purge. After an edit, the copy differs from the state that the database had when it reached the
// copy's position. Notes and new snapshots, which every Close stores, do not count as writes here.
// The values are stored in manifests, so they must not change.
type tail string

const (
	tailUnknown tail = ""       // The last write was before Open, or an earlier release made the copy.
	tailRecord  tail = "record" // The last write added the record at the copy's position.
	tailEdit    tail = "edit"   // The last write was an edit.
)

// tails tracks whether the latest write added a record or was an edit; see [tail].
//
// A full copy needs that answer for its own last change. By the time that change is known, later
// changes may have been committed. So, once trackTails has been called, tails remembers every
// switch between records and edits since the latest full copy, not only the last switch.
type tails struct {
	last, pos, lsn uint64 // the number, position and LSN of the latest change
	switches       []tailSwitch
	enabled        bool // set by trackTails
}

// A tailSwitch is a change that is an edit after a record, or a record after an edit.
type tailSwitch struct {
	change uint64
	tail   tail
}

// add processes the next change. A generation begins with the changes that Open delivers a second
// time from the journal, and repeated is their number (see engine.Origin.Repeated). They are
// followed by one change that only updates notes. None of these changes shows whether the last
// write was a record or an edit, so add records no switch for them.
func (t *tails) add(c *engine.Change, repeated uint64) {
	advanced := c.Pos > t.pos
	t.last, t.pos, t.lsn = c.Number, c.Pos, c.LSN
	if c.Number <= repeated+1 || !advanced && !c.Edit {
		return
	}
	now := tailRecord
	if c.Edit {
		now = tailEdit
	}
	if !t.enabled {
		t.switches = t.switches[:0]
	}
	if n := len(t.switches); n == 0 || t.switches[n-1].tail != now {
		t.switches = append(t.switches, tailSwitch{c.Number, now})
	}
}

// after returns whether the last write up to the given change was a record or an edit, or
// tailUnknown if t does not remember that.
func (t *tails) after(change uint64) tail {
	for _, s := range slices.Backward(t.switches) {
		if s.change <= change && change <= t.last {
			return s.tail
		}
	}
	return tailUnknown
}

// trackTails makes c.tails remember every switch between records and edits from now on, instead of
// only the last one. It must be called before the first full copy.
func (c *Continuous) trackTails() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tails.enabled = true
}

// describeEnd sets h.Tail, which says whether a full copy ends with a record or an edit. If the
// copy ends with the latest change, it also sets h.LSN.
func (c *Continuous) describeEnd(h *copyHeader) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h.Tail = c.tails.after(h.Change)
	if h.Change == c.tails.last {
		h.LSN = c.tails.lsn
	}
}

// groupChange is the first byte of a change that writes to machines rather than to notes.
const groupChange = 'g'

// findEdits fills in f.edited. It looks for generations that were written by an outdated file, and
// that contain an edit, such as a purge, but no new records. Judged by positions alone, such a
// generation looks like an old copy of the file that was only read.
func (f *finder) findEdits(ctx context.Context) error {
	var suspects []*generation
	var furthest uint64
	positions := map[*generation]uint64{}
	for i, g := range f.all {
		pos := g.pos()
		overtaken := func(older *generation) bool { return positions[older] > pos && f.common(older, g) >= pos }
		if pos < furthest && f.starts[g] != nil && slices.ContainsFunc(f.all[:i], overtaken) {
			suspects = append(suspects, g)
		}
		positions[g], furthest = pos, max(furthest, pos)
	}
	edited := make([]bool, len(suspects))
	err := inParallel(ctx, len(suspects), func(ctx context.Context, i int) (err error) {
		edited[i], err = suspects[i].hasEdits(ctx, f.client, f.starts[suspects[i]].Pos, uneditedHeader{})
		if isMissing(err) || errors.Is(err, engine.ErrNewer) {
			return nil
		}
		return err
	})
	for i, g := range suspects {
		f.edited[g] = edited[i]
	}
	return err
}

// hasEdits reports whether a generation contains an edit, such as a purge. The generation must have
// begun at position pos and added no records. The log does not distinguish an edit from a write
// that only stores snapshots, so such a write also counts, unless it is in the range except.
func (g *generation) hasEdits(ctx context.Context, c *client, pos uint64, except uneditedHeader) (bool, error) {
	var copied uint64
	if n := len(g.copies); n > 0 {
		h, _, err := g.readCopy(ctx, c, &g.copies[n-1])
		if err != nil || h.Tail == tailEdit {
			return err == nil, err
		}
		copied, pos = h.Change, h.Pos
	}
	return g.logHasEdits(ctx, c, copied, pos, except)
}

// logHasEdits is like hasEdits, but examines only the log after the given change. pos is the
// position after that change.
func (g *generation) logHasEdits(ctx context.Context, c *client, change, pos uint64, except uneditedHeader) (bool, error) {
	var plan []placedSegment
	covered := change
	for _, s := range g.log {
		if s.last > covered {
			plan, covered = append(plan, placedSegment{g, s}), s.last
		}
	}
	ahead := startReadAhead(ctx, c, plan)
	defer ahead.stop()
	for f := range ahead.results {
		if f.err != nil {
			return false, f.err
		}
		for _, one := range f.changes {
			if one.Number <= change {
				continue
			}
			suspect := one.Number < except.First || one.Number > except.Last
			if suspect && one.Pos == pos && len(one.Bytes) > 0 && one.Bytes[0] == groupChange {
				return true, nil
			}
			change, pos = one.Number, one.Pos
		}
	}
	return false, context.Cause(ctx)
}
