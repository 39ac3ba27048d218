package backup

import (
	"context"
	"slices"
	"time"
)

// The latest Options.Keep full copies never expire. So data that an edit has removed leaves the
// backup only if that many copies follow the edit, even if the database is idle.

// watchEdits starts recording edits, and returns the number of the last change before.
func (k *Continuous) watchEdits() uint64 {
	k.trackTails()
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.tails.last
}

// forgetEdits discards the record of the edits before a change, except for its tail.
func (k *Continuous) forgetEdits(change uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for t := &k.tails; len(t.switches) > 1 && t.switches[1].change <= change; {
		t.switches = t.switches[1:]
	}
}

// edited reports whether one of the changes from first to last may be an edit.
func (k *Continuous) edited(first, last uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	within := func(s tailSwitch) bool { return s.tail == tailEdit && first <= s.change && s.change <= last }
	return first <= last && k.tails.after(first) == tailEdit || slices.ContainsFunc(k.tails.switches, within)
}

// lastEdited returns the field Edited of a new copy. first reports whether it is the target's
// first.
func (m *copier) lastEdited(h *copyHead, first bool) time.Time {
	b := &m.latest
	if !first && (b.hidden || !b.watched) || m.k.edited(b.unedited+1, h.Change) || b.head.Edited.After(h.Time) {
		return h.Time
	}
	return b.head.Edited
}

// rolledBack reports whether the links from g back to an earlier generation skip changes at the end
// of a generation. Like purged data, those expire only with the copy before them.
func (f *finder) rolledBack(g, earlier *generation) bool {
	for g != earlier {
		link := f.starts[g].Follows
		if g = f.named(link.Generation); link.Change < g.last() {
			return true
		}
	}
	return false
}

// keepsEdited reports whether data from before the time edited would stay in the backup for good
// without another full copy. ways are the routes to the latest change.
func keepsEdited(f *finder, ways []route, keep int, edited time.Time) bool {
	if edited.IsZero() {
		return false
	}
	if len(ways) < keep && len(ways) < len(copiesOf(f.all)) {
		return true // Copies of other generations are among the latest.
	}
	oldest := &ways[min(keep, len(ways))-1]
	straddles := func(s segment) bool {
		return s.last > oldest.copy.change && s.from.Before(edited) && s.first <= oldest.copy.change
	}
	return oldest.copy.time.Before(edited) || slices.ContainsFunc(oldest.g.log, straddles)
}

// uneditedHead describes a range of a generation's changes that contains no edit. The log does not
// distinguish an edit from the snapshots that Close stores, so without it a restart would be
// followed by full copies.
type uneditedHead struct {
	Object string `json:"object"`
	First  uint64 `json:"first"`
	Last   uint64 `json:"last"`
}

// storeUnedited tells the next generation that no edit has followed the latest copy, if that is so.
func (m *copier) storeUnedited(ctx context.Context) {
	k := m.k
	k.mu.Lock()
	h := uneditedHead{objectFor + "unedited" + format, max(m.latest.unedited, m.checks.unwatched) + 1, k.tails.last}
	k.mu.Unlock()
	if s := k.Stats(); s.Incomplete || s.Waiting > 0 || h.First > h.Last || k.edited(h.First, h.Last) {
		return
	}
	if object, err := seal(&h, nil); err == nil {
		_ = m.c.onFailure(nil).put(ctx, uneditedIn+k.writer.g.name, object) // It only saves work.
	}
}

// readUnedited returns the range of a generation that is known to contain no edit. It may be empty.
func (g *generation) readUnedited(ctx context.Context, c *client) (h uneditedHead) {
	b, err := c.get(ctx, uneditedIn+g.name, maxStart)
	if err == nil {
		_, err = unseal(b, "unedited", &h)
	}
	if err != nil {
		return uneditedHead{}
	}
	return h
}
