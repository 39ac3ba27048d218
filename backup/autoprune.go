package backup

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"time"
)

// maxPruned is the maximum number of full copies that a continuous backup removes at a time, so
// that a clock jump does not empty the target immediately.
const maxPruned = 2

// pruneState is what a continuous backup remembers from one prune to the next.
type pruneState struct {
	clean   bool      // no copy was stored or removed since swept
	swept   time.Time // when unused chunks were last removed; zero if that is overdue
	refused time.Time // when the target last rejected a delete; zero if it has accepted one since
	warned  bool      // a rejected delete was logged
}

// prune removes the expired parts of the backup. It runs after each full copy, and after each
// periodic self-check that does not lead to a copy. f is a recent listing of the target, or nil if
// the caller has none.
func (c *copier) prune(ctx context.Context, f *finder) {
	c.unmarkBusy(ctx)
	if time.Since(c.pruning.refused).Abs() < c.backup.opt.maxCopyAge() {
		return
	}
	removed, err := c.removeExpired(ctx, f)
	refused := c.noteRefusedDelete(err)
	switch {
	case refused || ctx.Err() != nil: // If Close interrupted it, the next prune finishes the work.
	case err != nil:
		c.backup.log.Warn("removing old parts of the continuous backup failed; nothing is lost, but the old parts take up space until a later attempt succeeds", "error", err)
	case removed.Copies > 0:
		c.backup.log.Info("removed old parts of the continuous backup", "report", removed)
	}
}

// removeExpired is like Prune, but counts KeepFor back from the current time instead of from the
// latest full copy. Finding unused chunks means reading every manifest. removeExpired therefore
// looks for them only when a full copy has expired, or when Options.maxCopyAge has passed since it
// last looked.
func (c *copier) removeExpired(ctx context.Context, f *finder) (_ Pruned, err error) {
	quiet := c.client.OnFailure(nil)
	o := &c.backup.opt
	state := &c.pruning
	if f == nil {
		if f, err = newFinder(ctx, quiet); err != nil {
			return Pruned{}, err
		}
	}
	f.Client = quiet
	p := pruner{
		finder:  f,
		keep:    o.Keep,
		keepFor: o.KeepFor,
		most:    maxPruned,
		idle:    max(0, c.backup.copyAge()),
		stays:   map[string]bool{},
	}
	own := f.Named(c.backup.writer.g.Name)
	for _, way := range f.routes(destination{g: own, change: math.MaxUint64}) {
		if len(p.stays) < o.Keep { // An idle database must not look like an abandoned timeline.
			p.stays[way.g.Object(way.copy.Name())] = true
		}
	}
	err = p.removeCopies(ctx)
	state.clean = state.clean && p.removed.Copies == 0
	if p.expired {
		state.swept = time.Time{}
	}
	if err == nil && !state.clean {
		err = p.removeLogs(ctx)
	}
	if err == nil && !state.clean && time.Since(state.swept).Abs() >= o.maxCopyAge() {
		err = p.removeChunks(ctx)
		if err == nil && !p.removed.Busy {
			state.clean = true
			state.swept = time.Now()
		}
	}
	if err == nil {
		err = p.removeCovered(ctx)
	}
	return p.removed, err
}

// noteRefusedDelete reports whether err is a permission error. If so, it suspends pruning, and logs
// a warning the first time.
func (c *copier) noteRefusedDelete(err error) bool {
	if !errors.Is(err, fs.ErrPermission) {
		return false
	}
	c.pruning.refused = time.Now()
	if !c.pruning.warned {
		c.pruning.warned = true
		c.backup.log.Warn("no permission to remove old parts of the continuous backup: the backup works, but it keeps growing and purged data stays in it; allow deletes, or run `savepoint backups prune` with credentials that allow them",
			"error", err)
	}
	return true
}
