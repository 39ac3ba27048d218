package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"
)

// Pruned says what a Prune has removed.
type Pruned struct {
	Copies   int // full copies
	Segments int // of logs
	Chunks   int
	// Busy says that a full copy is being made, or that one is damaged: chunks stay until the next Prune.
	Busy bool
}

// Prune removes the full copies that are not among the latest keep and are older than keepFor,
// measured from the latest one, together with everything that only they need. Copies older than a
// day are thinned to one a day if the log can reconstruct the others.
//
// The latest keep copies of every history (see [HistoriesError]) stay until it has not been
// continued for 30 days, and so do the last ones before a salvage. A continuous backup prunes
// once in each period of Options.Every.
func Prune(ctx context.Context, t Target, keep int, keepFor time.Duration) (Pruned, error) {
	if keep < 1 {
		return Pruned{}, fmt.Errorf("backup: prune: keep is %d: at least one full copy has to stay", keep)
	}
	p, err := prune(ctx, newClient(t), keep, keepFor, 0)
	if err != nil {
		err = fmt.Errorf("backup: prune: %w", err)
	}
	return p, err
}

// placed is a full copy and its generation.
type placed struct {
	g *generation
	full
}

// thinAfter is the age from which on there is no more than one full copy for as long a time. The log leads to the moments of the others.
const thinAfter = 24 * time.Hour

// longestThinned is the longest gap that thinning may leave. The copy before a gap stays until the
// one after it expires, and so does any data that was purged in between.
const longestThinned = thinAfter + time.Hour

// redundant reports whether p can be thinned out. before is the last earlier copy that stays, and
// next is the copy after p.
func (p *placed) redundant(before, next *placed) bool {
	if before == nil || before.g != p.g || p.time.Sub(before.time).Abs() >= thinAfter {
		return false
	}
	return next.time.Sub(before.time) <= longestThinned && p.g.reach(before.change) >= p.change
}

// mostPruned is how many full copies a continuous backup removes at a time, so that a clock that
// jumps does not empty the target immediately.
const mostPruned = 2

// prune is like Prune, but removes no more than most full copies unless that is 0.
func prune(ctx context.Context, c *client, keep int, keepFor time.Duration, most int) (p Pruned, err error) {
	f, err := newFinder(ctx, c)
	if err == nil {
		err = pruneCopies(ctx, f, keep, keepFor, most, &p)
	}
	if err == nil {
		err = pruneUnused(ctx, f, &p)
	}
	return p, err
}

// pruneExpired prunes between two full copies. It measures keepFor from the present, and looks at
// the chunks only if it has removed a copy.
func pruneExpired(ctx context.Context, f *finder, keep int, keepFor time.Duration) (p Pruned, err error) {
	idle := keepFor // since the latest copy
	for _, g := range f.all {
		for _, at := range g.copies {
			idle = min(idle, max(0, time.Since(at.time)))
		}
	}
	if err = pruneCopies(ctx, f, keep, keepFor-idle, mostPruned, &p); err == nil && p.Copies > 0 {
		err = pruneUnused(ctx, f, &p)
	}
	return p, err
}

// pruneCopies removes the manifests of the full copies that are no longer kept.
func pruneCopies(ctx context.Context, f *finder, keep int, keepFor time.Duration, most int, p *Pruned) error {
	var copies []placed
	for _, g := range f.all {
		for _, at := range g.copies {
			copies = append(copies, placed{g, at})
		}
	}
	var stays map[string]bool
	var nows []time.Time
	if len(copies) > 0 {
		nows = f.nows(copies[len(copies)-1].time)
		stays = f.protected(nows[0], keep, max(keepFor, forgetAfter))
	}
	var before *placed // the last one that stays
	for i := 0; i < len(copies)-keep && (most == 0 || p.Copies < most); i++ {
		old := copies[i]
		age := func(i int) time.Duration {
			least := time.Duration(math.MaxInt64)
			for _, now := range nows {
				least = min(least, now.Sub(copies[i].time).Abs())
			}
			return least
		}
		needed := min(age(i), age(i+1)) <= keepFor // also for the moments before the next one
		if stays[old.g.object(old.name())] || needed && !(age(i) > thinAfter && old.redundant(before, &copies[i+1])) {
			before = &copies[i]
			continue
		}
		if err := f.c.delete(ctx, old.g.object(old.name())); err != nil {
			return err
		}
		old.g.copies = slices.DeleteFunc(old.g.copies, func(at full) bool { return at == old.full })
		p.Copies++
	}
	return nil
}

// pruneUnused removes the segments and chunks that no full copy needs.
func pruneUnused(ctx context.Context, f *finder, p *Pruned) error {
	busy, err := f.c.list(ctx, busyIn)
	if err != nil {
		return err
	}
	if err := pruneLogs(ctx, f, busy, p); err != nil {
		return err
	}
	return pruneChunks(ctx, f.c, p)
}

// forgetAfter is how long the end of a history stays that nobody continues.
const forgetAfter = 30 * 24 * time.Hour

// nows returns the times from which the age of a full copy is measured. The first is last, the time
// of the last generation's latest copy. The others are later copies of histories that began before
// that generation and kept running.
func (f *finder) nows(last time.Time) []time.Time {
	nows := []time.Time{last}
	for _, end := range f.histories() {
		if n := len(end.copies); n > 0 && end.copies[n-1].time.After(last) {
			nows = append(nows, end.copies[n-1].time)
		}
	}
	return nows
}

// protected returns the names of the latest keep full copies that lead to the end of each history,
// unless it ended more than age before now. Even a single history needs this: an older file that is
// open but receives no records is part of it, and makes copies that lack the later records.
func (f *finder) protected(now time.Time, keep int, age time.Duration) map[string]bool {
	stays := map[string]bool{}
	for _, end := range append(f.histories(), f.salvagedEnds()...) {
		if now.Sub(end.newest(math.MaxUint64).Time) > age {
			continue
		}
		own := map[string]bool{}
		for _, g := range f.ancestors(end) {
			if len(own) == keep {
				break
			}
			for _, way := range f.routes(target{g: g, change: g.last()}) {
				if len(own) < keep && way.copy.pos <= f.own(way.g, end) {
					own[way.g.object(way.copy.name())] = true
				}
			}
		}
		maps.Copy(stays, own)
	}
	return stays
}

// pruneLogs removes the segments that no full copy leads to. busy are the objects of full copies that are being made: one of them may be the first of its
// generation.
func pruneLogs(ctx context.Context, f *finder, busy []string, p *Pruned) error {
	reached := map[string]bool{} // generations whose log has a full copy before its end
	for i, g := range f.all {
		s := f.starts[g]
		if s == nil && g.started || slices.Contains(busy, fmt.Sprintf("%s%016x", busyIn, g.opening)) { // it cannot be read now, or is new
			reached[g.name] = true
			continue
		}
		fromBefore := s != nil && s.Follows != nil && reached[s.Follows.Generation]
		reached[g.name] = fromBefore || len(g.copies) > 0
		if fromBefore || i == len(f.all)-1 && len(g.copies) == 0 {
			continue
		}
		for _, part := range g.log {
			if len(g.copies) > 0 && part.last > g.copies[0].change {
				continue
			}
			if err := f.c.delete(ctx, g.object(part.name())); err != nil {
				return err
			}
			p.Segments++
		}
		if len(g.copies) == 0 && i < len(f.all)-1 {
			if err := f.c.delete(ctx, g.object(startName)); err != nil {
				return err
			}
		}
	}
	return nil
}

// busyFor is how long a full copy may take. What a process that was killed has left of one is removed later.
const busyFor = 24 * time.Hour

// pruneChunks removes the chunks that no full copy names.
func pruneChunks(ctx context.Context, c *client, p *Pruned) error {
	there, err := readChunks(ctx, c)
	if err != nil {
		return err
	}
	busy, err := c.list(ctx, busyIn)
	if err != nil {
		return err
	}
	for _, name := range busy {
		b, err := c.get(ctx, name, 100)
		since, err2 := time.Parse(time.RFC3339, string(b))
		if cmp.Or(err, err2) != nil || time.Since(since).Abs() < busyFor {
			p.Busy = true
			return nil
		}
		if err := c.delete(ctx, name); err != nil {
			return err
		}
	}
	all, err := readCatalog(ctx, c) // a full copy that was complete before is in it
	if err != nil {
		return err
	}
	for _, g := range all {
		for i := range g.copies {
			_, chunks, err := g.readCopy(ctx, c, &g.copies[i])
			if err != nil {
				p.Busy = true
				return errors.Join(ctx.Err())
			}
			for _, hash := range chunks {
				delete(there, chunkName(hash))
			}
		}
	}
	for name := range there {
		if err := c.delete(ctx, name); err != nil {
			return err
		}
		p.Chunks++
	}
	return nil
}
