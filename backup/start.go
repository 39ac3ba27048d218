package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/liap-tui/savepoint/engine"
)

// start begins a generation. It continues the previous one if no change is missing in between.
func (w *logWriter) start(ctx context.Context) error {
	if w.g.name != "" {
		return nil
	}
	w.k.mu.Lock()
	origin, since := w.k.origin, w.k.since
	w.k.mu.Unlock()
	if origin.Opening == 0 {
		return errors.New("the continuous backup cannot start, because the database is open read-only")
	}
	term, err := leaseTerm(w.k.opt.Target)
	if err != nil {
		return err
	}
	stored, err := newFinder(ctx, w.k.c)
	if err != nil {
		return w.k.explain(err)
	}
	next, head := stored.next(&origin)
	head.Term, head.Time = term, storedTime(since) // The target may have been unreachable since then.
	if !stored.belongsTo(head.Store) {
		return w.k.rejectOther()
	}
	if head.Follows, head.Copied, err = stored.predecessor(ctx, &origin); err != nil {
		return err
	}
	if err := endCopies(ctx, w.k.c, origin.Before, head.eras); err != nil {
		return err
	}
	if err := putStart(ctx, w.k.c, next, head); err != nil {
		return w.k.explain(err)
	}
	if other := stored.otherHistory(next, head); other != nil && term == 0 {
		w.k.log.Warn("the continuous backup contains newer records than this file, so writing to this file creates a second version of the database in the backup, and a restore will have to choose between the two; if this file is a test copy, give it a different backup location",
			"file", w.k.path, "position", origin.Pos, "newest", other.String())
	}
	w.adopt(next, head)
	close(w.k.started)
	return nil
}

// predecessor returns the link to the generation that a database with the given origin continues
// without a gap, or nil if there is none. copied is the time of the full copy from which the linked
// change can be restored, or zero if there is no such copy.
func (f *finder) predecessor(ctx context.Context, origin *engine.Origin) (follows *link, copied time.Time, err error) {
	if origin.Before == 0 {
		return nil, time.Time{}, nil
	}
	// Start with the latest generation: an interrupted start may have left an earlier, empty one
	// for the same Open.
	for _, g := range slices.Backward(f.all) {
		if g.opening != origin.Before {
			continue
		}
		if follows = followed(ctx, f.c, g, origin); follows != nil {
			copied, err = f.copied(ctx, g, follows.Change)
			return follows, copied, err
		}
	}
	return nil, time.Time{}, nil
}

// putStart stores the object that begins generation g.
func putStart(ctx context.Context, c *client, g *generation, head *startHead) error {
	object, err := seal(head, appendEras(nil, head.eras))
	if err != nil {
		return err
	}
	return c.put(ctx, g.object(startName), object)
}

// adopt makes w write to generation g, which begins with head. It requests a full copy if there is
// none to build on.
func (w *logWriter) adopt(g *generation, head *startHead) {
	w.k.mu.Lock()
	defer w.k.mu.Unlock()
	w.g = *g
	if head.Follows != nil {
		w.linked, w.skip = true, head.Follows.First-1
	}
	w.k.stats.OtherDatabase, w.k.stats.Copy = false, head.Copied
	if head.Copied.IsZero() {
		w.k.needCopy(max(w.k.broken, 1))
	}
}

// explain returns an error with advice if err is caused by a missing backup directory. Otherwise it
// returns err.
func (k *Continuous) explain(err error) error {
	if dir := k.opt.Directory; dir != "" && errors.Is(err, fs.ErrNotExist) {
		if _, missing := os.Stat(dir); errors.Is(missing, fs.ErrNotExist) {
			return fmt.Errorf("the directory %s does not exist: create it, or mount its disk: %w", dir, fs.ErrNotExist)
		}
	}
	return err
}
