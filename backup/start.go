package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
)

// start begins a generation. It continues the previous one if no change is missing in between.
func (w *logWriter) start(ctx context.Context) error {
	if w.g.name != "" {
		return nil
	}
	k := w.k
	k.mu.Lock()
	o, since := k.origin, k.since
	k.mu.Unlock()
	if o.Opening == 0 {
		return errors.New("the continuous backup cannot start, because the database is open read-only")
	}
	term, err := leaseTerm(k.opt.Target)
	if err != nil {
		return err
	}
	f, err := newFinder(ctx, k.c)
	if err != nil {
		return k.explain(err)
	}
	next, s := f.next(&o)
	s.Term, s.Time = term, storedTime(since) // The target may have been unreachable since then.
	if !f.belongsTo(s.Store) {
		return k.rejectOther()
	}
	for _, g := range slices.Backward(f.all) {
		if o.Before == 0 || g.opening != o.Before {
			continue
		}
		if s.Follows = followed(ctx, k.c, g, &o); s.Follows != nil {
			if s.Copied, err = f.copied(ctx, g, s.Follows.Change); err != nil {
				return err
			}
			break // An interrupted start may have left an earlier, empty generation for that Open.
		}
	}
	if err := endCopies(ctx, k.c, o.Before, s.eras); err != nil {
		return err
	}
	object, err := seal(s, appendEras(nil, s.eras))
	if err == nil {
		err = k.c.put(ctx, next.object(startName), object)
	}
	if err != nil {
		return k.explain(err)
	}
	if other := f.otherHistory(next, s); other != nil && term == 0 {
		k.log.Warn("the continuous backup contains newer records than this file, so writing to this file creates a second version of the database in the backup, and a restore will have to choose between the two; if this file is a test copy, give it a different backup location",
			"file", k.path, "position", o.Pos, "newest", other.String())
	}
	k.mu.Lock()
	w.g, k.stats.OtherDatabase = *next, false
	if s.Follows != nil {
		w.linked, w.skip = true, s.Follows.First-1
	}
	if k.stats.Copy = s.Copied; s.Copied.IsZero() {
		k.needCopy(max(k.broken, 1))
	}
	k.mu.Unlock()
	close(k.started)
	return nil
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
