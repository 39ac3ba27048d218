package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/liap-tui/savepoint/engine"
)

// ErrOther means that a target has the backup of another database. Nothing is stored then; the log and Stats.Continuous have the error.
var ErrOther = errors.New("the target has the backup of another database: name another one, or remove what is there")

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
		return errors.New("the file is open for reading only")
	}
	f, err := newFinder(ctx, k.c)
	if err != nil {
		return k.explain(err)
	}
	next, s := f.next(&o)
	s.Time = storedTime(since) // The target may have been unreachable since then.
	if !f.belongsTo(s.Store) {
		return ErrOther
	}
	for _, g := range slices.Backward(f.all) {
		if o.Before == 0 || g.opening != o.Before {
			continue
		}
		if s.Follows = followed(ctx, k.c, g, &o); s.Follows != nil {
			if s.Copied, err = f.copied(ctx, g, s.Follows.Change); err != nil {
				return err
			}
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
	if other := f.besides(next, s); other != nil {
		k.log.Warn("the continuous backup has newer records, which this file does not have: a restore will ask which history is wanted; if this is a copy for a test, give it a backup of its own",
			"file", k.path, "position", o.Pos, "newest", other.String())
	}
	k.mu.Lock()
	w.g = *next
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

// watchOthers warns if a copy of the database stores its changes in the same target while this one does. It looks after seconds, and ever less often.
func (k *Continuous) watchOthers(ctx context.Context) {
	select {
	case <-k.started:
	case <-ctx.Done():
		return
	}
	began, told := time.Now().Add(-2*time.Second), map[string]bool{} // what was committed then was not in the target yet
	for wait := 4 * shipEvery; ; wait = min(2*wait, time.Hour) {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return
		}
		f, err := newFinder(ctx, k.c.telling(nil))
		if err != nil {
			continue // what stores the changes reports it
		}
		for _, other := range f.beside(k.writer.g.name, began) {
			if !told[other.Generation] {
				told[other.Generation] = true
				k.log.Warn("a copy of this database stores its changes in the same continuous backup: a restore will ask which history is wanted; give one of them a backup of its own",
					"file", k.path, "newest", other.String())
			}
		}
	}
}

// explain says what to do where the directory of the backup is missing.
func (k *Continuous) explain(err error) error {
	if dir := k.opt.Directory; dir != "" && errors.Is(err, fs.ErrNotExist) {
		if _, missing := os.Stat(dir); errors.Is(missing, fs.ErrNotExist) {
			return fmt.Errorf("the directory %s does not exist: make it, or mount its disk: %w", dir, fs.ErrNotExist)
		}
	}
	return err
}

// endCopies notes that no full copy of an earlier opening is being made any more: its process has ended.
func endCopies(ctx context.Context, c *client, before uint64, eras []engine.Era) error {
	busy, err := c.list(ctx, busyIn)
	if err != nil {
		return err
	}
	for _, name := range busy {
		id, err := strconv.ParseUint(strings.TrimPrefix(name, busyIn), 16, 64)
		if err != nil || id != before && !slices.ContainsFunc(eras, func(e engine.Era) bool { return e.ID == id }) {
			continue
		}
		if err := c.delete(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// followed returns the end of g if the changes of a store that has just been opened continue it, and
// nil otherwise.
func followed(ctx context.Context, c *client, g *generation, o *engine.Origin) *link {
	after := func(change, lsn uint64) *link {
		if lsn < o.LSN || lsn == 0 || lsn-o.LSN > o.Repeated {
			return nil
		}
		return &link{Generation: g.name, Change: change, First: lsn - o.LSN + 1}
	}
	log := slices.Clone(g.log)
	slices.SortFunc(log, func(a, b segment) int { return cmp.Compare(b.last, a.last) })
	// If nothing followed the last full copy, the log up to it may have been pruned or dropped.
	if n := len(g.copies); n > 0 && (len(log) == 0 || log[0].last < g.copies[n-1].change) {
		if h, _, err := g.readCopy(ctx, c, &g.copies[n-1]); err == nil && h.LSN > 0 {
			return after(h.Change, h.LSN)
		}
	}
	for i := range log {
		h, _, err := g.readSegment(ctx, c, &log[i])
		if errors.Is(err, errIncomplete) { // The process was killed while storing it.
			continue
		}
		if err != nil {
			return nil
		}
		return after(log[i].last, h.LSN)
	}
	return nil
}
