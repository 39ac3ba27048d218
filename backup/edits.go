package backup

import (
	"context"
	"errors"
	"slices"

	"github.com/liap-tui/savepoint/engine"
)

// An edit is a write that removes or rewrites something without taking a position: a purge, a
// redaction or a compaction, for example. So a position does not identify a state of the database.

// tail describes what came last before a full copy: a record or an edit. Notes and new snapshots,
// which every Close stores, do not count. The values are stored.
type tail string

const (
	tailUnknown tail = ""       // It happened before Open, or an earlier release made the copy.
	tailRecord  tail = "record" // It took the copy's position.
	tailEdit    tail = "edit"   // It was an edit.
)

// tails tracks the tail of the stream of changes. A full copy learns which change it ends with only
// after later ones have been committed, so every switch is remembered while a copy is being made.
type tails struct {
	last, pos, lsn uint64 // the number, position and LSN of the latest change
	switches       []tailSwitch
	copying        bool
}

// tailSwitch is a change after which the tail is different.
type tailSwitch struct {
	change uint64
	tail   tail
}

// add records the next change. The changes that Open repeats, and the notes that follow
// them, do not reveal the tail.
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
	if !t.copying {
		t.switches = t.switches[:0]
	}
	if n := len(t.switches); n == 0 || t.switches[n-1].tail != now {
		t.switches = append(t.switches, tailSwitch{c.Number, now})
	}
}

// after returns the tail after a change that was the latest one at some time during the copy.
func (t *tails) after(change uint64) tail {
	for _, s := range slices.Backward(t.switches) {
		if s.change <= change && change <= t.last {
			return s.tail
		}
	}
	return tailUnknown
}

// trackTails starts remembering tails for a full copy.
func (k *Continuous) trackTails() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.tails.copying = true
}

// describeEnd sets the tail of a full copy and, if it ends with the latest change, its LSN.
func (k *Continuous) describeEnd(h *copyHead) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if h.Tail = k.tails.after(h.Change); h.Change == k.tails.last {
		h.LSN = k.tails.lsn
	}
}

// groupChange is the first byte of a change that writes to machines rather than to notes.
const groupChange = 'g'

// findEdits marks the generations of a rolled-back file that was edited but received no records.
// By positions alone, they cannot be told from a copy that was only read.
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
		edited[i], err = suspects[i].hasEdits(ctx, f.c, f.starts[suspects[i]].Pos, uneditedHead{})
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

// hasEdits reports whether a generation that began at pos and wrote no records contains an edit.
// A snapshot in the log counts as one, unless it is in the range except.
func (g *generation) hasEdits(ctx context.Context, c *client, pos uint64, except uneditedHead) (bool, error) {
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

// logHasEdits is like hasEdits for the log after a change, which left the position at pos.
func (g *generation) logHasEdits(ctx context.Context, c *client, change, pos uint64, except uneditedHead) (bool, error) {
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
