package backup

import (
	"context"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// An edit, such as a purge, removes data from the database, but earlier full copies still contain
// that data. The latest Options.Keep full copies never expire. The data therefore leaves the backup
// only if that many copies are made after the edit, even if the database is idle.

// watchEdits starts recording which changes are edits. It returns the number of the last change
// before the recording began.
func (c *service) watchEdits() uint64 {
	c.trackTails()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.tails.last
}

// forgetEdits discards the information about edits before the given change. It keeps only the tail
// at that change, that is, whether an edit had followed the latest record.
func (c *service) forgetEdits(change uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := &c.tails
	for len(t.switches) > 1 && t.switches[1].change <= change {
		t.switches = t.switches[1:]
	}
}

// mayHaveEdit reports whether one of the changes from first to last may be an edit.
func (c *service) mayHaveEdit(first, last uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if first <= last && c.tails.after(first) == continuous.TailEdit {
		return true
	}
	return slices.ContainsFunc(c.tails.switches, func(s tailSwitch) bool {
		return s.tail == continuous.TailEdit && first <= s.change && s.change <= last
	})
}

// lastEdited returns the value of h.Edited for the new full copy h. That is the copy's own time if
// an edit may have happened since the previous copy, and otherwise the previous copy's value. first
// reports whether h is the first full copy in the backup.
func (c *copier) lastEdited(h *continuous.CopyHeader, first bool) time.Time {
	b := &c.latest
	mayHaveMissedEdit := b.mayHideEdit || !b.watched
	if mayHaveMissedEdit && !first {
		return h.Time
	}
	clockWentBack := b.header.Edited.After(h.Time)
	if c.backup.mayHaveEdit(b.unedited+1, h.Change) || clockWentBack {
		return h.Time
	}
	return b.header.Edited
}

// rolledBack reports whether any generation after earlier, up to g, continues its predecessor from
// a change other than the predecessor's last one. The changes after that point were rolled back.
// Like purged data, they stay in the backup until the full copy before them expires.
func (f *finder) rolledBack(g, earlier *continuous.Generation) bool {
	for g != earlier {
		link := f.Starts[g].Follows
		g = f.Named(link.Generation)
		if link.Change < g.Last() {
			return true
		}
	}
	return false
}

// keepsEdited reports whether another full copy is needed so that data removed by an edit can
// expire. keep is the number of latest copies that never expire. A new copy is needed if one of
// those copies, or their log, may contain data from before the edit. edited is the latest copy's
// continuous.CopyHeader.Edited, and ways are the routes to the latest change.
func keepsEdited(f *finder, ways []route, keep int, edited time.Time) bool {
	if edited.IsZero() {
		return false
	}
	if len(ways) < keep && len(ways) < len(copiesOf(f.All)) {
		return true // Copies of other generations are among the latest.
	}
	oldest := &ways[min(keep, len(ways))-1]
	straddles := func(s continuous.Segment) bool {
		return s.Last > oldest.copy.Change && s.From.Before(edited) && s.First <= oldest.copy.Change
	}
	return oldest.copy.Time.Before(edited) || slices.ContainsFunc(oldest.g.Log, straddles)
}

// storeUnedited stores this generation's "unedited" object (see continuous.UneditedHeader),
// provided that no edit has followed the latest full copy.
func (c *copier) storeUnedited(ctx context.Context) {
	b := c.backup
	b.mu.Lock()
	h := continuous.UneditedHeader{
		Object: continuous.ObjectPrefix + "unedited" + continuous.Format1,
		First:  max(c.latest.unedited, c.checks.unwatched) + 1,
		Last:   b.tails.last,
	}
	b.mu.Unlock()
	stats := b.Stats()
	behind := stats.Incomplete || stats.Waiting > 0
	if behind || h.First > h.Last || b.mayHaveEdit(h.First, h.Last) {
		return
	}
	if object, err := continuous.EncodeObject(&h, nil); err == nil {
		_ = c.client.OnFailure(nil).Put(ctx, continuous.UneditedIn+b.writer.g.Name, object) // A failure only causes extra full copies.
	}
}
