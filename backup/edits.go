package backup

import (
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// tails tracks whether the latest write added a record or was an edit; see [continuous.Tail].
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
	tail   continuous.Tail
}

// add processes the next change. A generation begins with the changes that Open delivers a second
// time from the journal, and repeated is their number (see engine.Origin.Repeated). They are
// followed by one change that only updates notes. None of these changes shows whether the last
// write was a record or an edit, so add records no switch for them.
func (t *tails) add(c *engine.Change, repeated uint64) {
	advanced := c.Pos > t.pos
	t.last = c.Number
	t.pos = c.Pos
	t.lsn = c.LSN
	if c.Number <= repeated+1 {
		return
	}
	if !advanced && !c.Edit { // It is neither a record nor an edit.
		return
	}
	now := continuous.TailRecord
	if c.Edit {
		now = continuous.TailEdit
	}
	if !t.enabled {
		t.switches = t.switches[:0]
	}
	if n := len(t.switches); n == 0 || t.switches[n-1].tail != now {
		t.switches = append(t.switches, tailSwitch{c.Number, now})
	}
}

// after returns whether the last write up to the given change was a record or an edit, or
// continuous.TailUnknown if t does not remember that.
func (t *tails) after(change uint64) continuous.Tail {
	for _, s := range slices.Backward(t.switches) {
		if s.change <= change && change <= t.last {
			return s.tail
		}
	}
	return continuous.TailUnknown
}

// trackTails makes c.tails remember every switch between records and edits from now on, instead of
// only the last one. It must be called before the first full copy.
func (c *service) trackTails() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tails.enabled = true
}

// describeEnd sets h.Tail, which says whether a full copy ends with a record or an edit. If the
// copy ends with the latest change, it also sets h.LSN.
func (c *service) describeEnd(h *continuous.CopyHeader) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h.Tail = c.tails.after(h.Change)
	if h.Change == c.tails.last {
		h.LSN = c.tails.lsn
	}
}
