package continuous

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/run/parallel"
)

// An edit is a write that removes or rewrites data without adding a record: a purge, a redaction or
// a compaction, for example. An edit does not advance the position, so a position alone does not
// identify a state of the database.

// GroupChange is the first byte of a change that writes to machines rather than to notes.
const GroupChange = 'g'

// findEdits fills in c.edited. It looks for generations that were written by an outdated file, and
// that contain an edit, such as a purge, but no new records. Judged by positions alone, such a
// generation looks like an old copy of the file that was only read.
func (c *Catalog) findEdits(ctx context.Context) error {
	var suspects []*Generation
	var furthest uint64
	positions := map[*Generation]uint64{}
	for i, g := range c.All {
		pos := g.LastPos()
		overtaken := func(older *Generation) bool { return positions[older] > pos && c.Common(older, g) >= pos }
		if pos < furthest && c.Starts[g] != nil && slices.ContainsFunc(c.All[:i], overtaken) {
			suspects = append(suspects, g)
		}
		positions[g] = pos
		furthest = max(furthest, pos)
	}
	edited := make([]bool, len(suspects))
	err := parallel.Each(ctx, Concurrency, len(suspects), func(ctx context.Context, i int) (err error) {
		edited[i], err = suspects[i].HasEdits(ctx, c.Client, c.Starts[suspects[i]].Pos, UneditedHeader{})
		if IsMissing(err) || errors.Is(err, engine.ErrNewer) {
			return nil
		}
		return err
	})
	for i, g := range suspects {
		c.edited[g] = edited[i]
	}
	return err
}

// Compare checks whether the backup has changes that a database file lacks. Changes are records,
// and edits such as purges, which add no record. If there are such changes, it returns the
// latest point in time of the backup's current timeline; otherwise it returns nil.
//
// id is the file's ID, and file is its timeline just after it was opened for writing. otherWriter
// means that a server on another disk was the last to write to the backup.
//
// A file's timeline omits the sessions (from Open to Close) that added no records. An edit that the
// backup has from an unlisted session may therefore have been made by this same file. Such an edit
// counts as one that the file lacks only if otherWriter is true.
func (c *Catalog) Compare(ctx context.Context, id string, file engine.History, otherWriter bool) (*Moment, error) {
	g, start := c.Next(&engine.Origin{History: &file, Pos: file.Last})
	start.Store = id
	c.Starts[g] = start
	for _, end := range c.Histories() { // most recently started first
		if !c.SameStore(end, g) {
			continue
		}
		if end.LastPos() <= c.Common(end, g) {
			if !otherWriter {
				break
			}
			if edited, err := c.editedElsewhere(ctx, end, file.Eras); !edited {
				return nil, err
			}
		}
		return end.Latest(math.MaxUint64), nil
	}
	return nil, nil
}

// editedElsewhere reports whether another copy of a database file has made an edit, such as a
// purge, that the file itself lacks. eras are the file's eras. end is the last generation of the
// timeline to examine, and the file must contain all records of that timeline. The search goes back
// from end, and stops at the first generation that the file itself wrote.
func (c *Catalog) editedElsewhere(ctx context.Context, end *Generation, eras []engine.Era) (bool, error) {
	for _, g := range c.Ancestors(end) {
		if c.Starts[g] == nil || slices.ContainsFunc(eras, func(e engine.Era) bool { return e.ID == g.Opening }) {
			break
		}
		unedited, unread := g.ReadUnedited(ctx, c.Client)
		edited, err := g.HasEdits(ctx, c.Client, c.Starts[g].Pos, unedited)
		if edited && unread != nil { // The object might have shown that nothing was edited.
			return false, unread
		}
		if err = UnlessMissing(err); edited || err != nil {
			return edited, err
		}
	}
	return false, nil
}

// HasEdits reports whether a generation contains an edit, such as a purge. The generation must have
// begun at position pos and added no records. The log does not distinguish an edit from a write
// that only stores snapshots, so such a write also counts, unless it is in the range except.
func (g *Generation) HasEdits(ctx context.Context, c *Client, pos uint64, except UneditedHeader) (bool, error) {
	var copied uint64
	if n := len(g.Copies); n > 0 {
		h, _, err := g.ReadCopy(ctx, c, &g.Copies[n-1])
		if err != nil || h.Tail == TailEdit {
			return err == nil, err
		}
		copied, pos = h.Change, h.Pos
	}
	return g.LogHasEdits(ctx, c, copied, pos, except)
}

// LogHasEdits is like HasEdits, but examines only the log after the given change. pos is the
// position after that change.
func (g *Generation) LogHasEdits(ctx context.Context, c *Client, change, pos uint64, except UneditedHeader) (bool, error) {
	var plan []PlacedSegment
	covered := change
	for _, s := range g.Log {
		if s.Last > covered {
			plan = append(plan, PlacedSegment{g, s})
			covered = s.Last
		}
	}
	ahead := StartReadAhead(ctx, c, plan)
	defer ahead.Stop()
	for f := range ahead.Results {
		if f.Err != nil {
			return false, f.Err
		}
		for _, one := range f.Changes {
			if one.Number <= change {
				continue
			}
			suspect := one.Number < except.First || one.Number > except.Last
			group := len(one.Bytes) > 0 && one.Bytes[0] == GroupChange
			addsNoRecord := one.Pos == pos
			if suspect && group && addsNoRecord {
				return true, nil
			}
			change, pos = one.Number, one.Pos
		}
	}
	return false, context.Cause(ctx)
}

// ReadUnedited returns the range of g's changes that is known to contain no edit. The range is
// empty after an error, and if g has no readable "unedited" object; see IsUnreadable.
func (g *Generation) ReadUnedited(ctx context.Context, c *Client) (h UneditedHeader, err error) {
	b, err := c.Get(ctx, UneditedIn+g.Name, MaxStart)
	if err == nil {
		_, err = DecodeObject(b, "unedited", &h)
	}
	if IsUnreadable(err) {
		return UneditedHeader{}, nil
	}
	return h, err
}
