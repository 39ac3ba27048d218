package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/run/parallel"
)

// Pruned reports what Prune removed.
type Pruned struct {
	Copies   int // the number of full copies removed
	Segments int // the number of log segments removed
	Chunks   int
	// Busy reports that Prune left the unused chunks in place, because it could not tell which
	// chunks are needed. That happens while a full copy is in progress or was recently
	// interrupted, or if the chunk list of a full copy cannot be read. The next Prune tries again.
	Busy bool
}

// Prune removes old full copies from a backup, together with the objects that only those copies
// need. A continuous backup prunes itself at the interval Options.Every. These rules apply:
//
//   - The parameter keep is the number of latest copies that always stay.
//   - The parameter keepFor is the period that remains restorable, counted back from the latest
//     copy. Older copies are removed, except for the one that is needed to restore the start of
//     that period.
//   - Of the copies that are more than a day old, only one per day stays, provided that the states
//     in between can be restored from the log.
//   - If the backup has several timelines (see [History]), the parameter keep also applies to each
//     timeline separately. The latest copies of a timeline stay for 30 days after its last change,
//     or for keepFor if that is longer.
//   - If the database file was rescued with package salvage, the time before the rescue counts as
//     a separate timeline in the previous rule, so its latest copies stay too.
//
// Prune also removes log segments whose changes are duplicated in a longer segment. It never
// removes objects that belong neither to the log nor to a full copy, such as an archive or a lease.
// It recognizes the backup's objects by the exact form of their names, so it leaves other objects
// alone even in the backup's directories, such as chunks/.
//
// If ctx is done, Prune waits about a second for the deletes that it has already sent.
func Prune(ctx context.Context, t Target, keep int, keepFor time.Duration) (Pruned, error) {
	if keep < 1 {
		return Pruned{}, fmt.Errorf("backup: prune: keep is %d: at least one full copy must be kept", keep)
	}
	p, err := prune(ctx, continuous.NewClient(t), keep, keepFor, 0)
	if err != nil {
		err = fmt.Errorf("backup: prune: %w", err)
	}
	return p, err
}

// placedCopy is a full copy and its generation.
type placedCopy struct {
	g *continuous.Generation
	continuous.FullCopy
}

// thinAfter is the age at which full copies are thinned out: of the older copies, Prune keeps about
// one per day. The states of the removed copies can still be restored from the log.
const thinAfter = 24 * time.Hour

// longestThinned is the longest interval that thinning may leave between two full copies. The limit
// is needed because a copy is kept until the next one expires. A longer interval would therefore
// keep purged data in the backup for longer.
const longestThinned = thinAfter + time.Hour

// redundant reports whether p can be thinned out. before is the last earlier copy that stays, and
// next is the copy after p.
func (p *placedCopy) redundant(before, next *placedCopy) bool {
	if before == nil || before.g != p.g || p.Time.Sub(before.Time).Abs() >= thinAfter {
		return false
	}
	return next.Time.Sub(before.Time) <= longestThinned && p.g.Reach(before.Change) >= p.Change
}

// copiesOf returns the full copies of all generations, oldest first.
func copiesOf(all []*continuous.Generation) (copies []placedCopy) {
	for _, g := range all {
		for _, at := range g.Copies {
			copies = append(copies, placedCopy{g, at})
		}
	}
	return copies
}

// A pruner removes what a backup no longer needs.
type pruner struct {
	*finder
	keep    int
	keepFor time.Duration
	most    int             // the maximum number of full copies to remove; 0 means no limit
	idle    time.Duration   // added to the age of each copy
	stays   map[string]bool // manifests that must not be removed

	removed Pruned
	expired bool // a copy was removed because of its age, not thinned out
}

// prune implements Prune. The parameter most limits the number of full copies that it removes; 0
// means no limit.
func prune(ctx context.Context, c *continuous.Client, keep int, keepFor time.Duration, most int) (Pruned, error) {
	f, err := newFinder(ctx, c)
	if err != nil {
		return Pruned{}, err
	}
	p := pruner{finder: f, keep: keep, keepFor: keepFor, most: most}
	for _, step := range []func(context.Context) error{p.removeCopies, p.removeLogs, p.removeChunks, p.removeCovered} {
		if err := step(ctx); err != nil {
			return p.removed, err
		}
	}
	return p.removed, nil
}

// remove deletes objects in parallel, and adds their number to count.
func (p *pruner) remove(ctx context.Context, names []string, count *int) error {
	var n atomic.Int64
	err := parallel.Each(ctx, continuous.Concurrency, len(names), func(ctx context.Context, i int) error {
		err := p.Client.Delete(ctx, names[i])
		if err == nil {
			n.Add(1)
		}
		return err
	})
	*count += int(n.Load())
	return err
}

// removeCopies removes the manifests of the full copies that are no longer kept.
func (p *pruner) removeCopies(ctx context.Context) error {
	copies := copiesOf(p.All)
	if len(copies) == 0 {
		return nil
	}
	nows := p.referenceTimes(copies[len(copies)-1].Time)
	stays := p.protectedCopies(nows[0].Add(p.idle), p.keep, max(p.keepFor, forgetAfter))
	maps.Copy(stays, p.stays)
	age := func(i int) time.Duration {
		least := time.Duration(math.MaxInt64)
		for _, now := range nows {
			least = min(least, now.Add(p.idle).Sub(copies[i].Time).Abs())
		}
		return least
	}
	var before *placedCopy // the last one that stays
	for i := range len(copies) - p.keep {
		if p.most != 0 && p.removed.Copies >= p.most {
			break
		}
		old := copies[i]
		needed := min(age(i), age(i+1)) <= p.keepFor // A copy is also needed to restore the time until the next one.
		if stays[old.g.Object(old.Name())] {
			before = &copies[i]
			continue
		}
		thinnedOut := needed && age(i) > thinAfter && old.redundant(before, &copies[i+1])
		if needed && !thinnedOut {
			before = &copies[i]
			continue
		}
		if err := p.Client.Delete(ctx, old.g.Object(old.Name())); err != nil {
			return err
		}
		old.g.Copies = slices.DeleteFunc(old.g.Copies, func(at continuous.FullCopy) bool { return at == old.FullCopy })
		p.removed.Copies++
		p.expired = p.expired || !needed
	}
	return nil
}

// forgetAfter is how long the last full copies of a timeline are protected from pruning after the
// timeline's last change.
const forgetAfter = 30 * 24 * time.Hour

// referenceTimes returns the times that count as "now" when the age of a full copy is computed. A
// copy's age is its distance from the nearest of these times.
//
// The first is the argument last, which is the time of the latest copy in the last generation. The
// server of another timeline may have kept running and made a later copy. For each such timeline,
// the result also contains the time of its latest copy.
func (f *finder) referenceTimes(last time.Time) []time.Time {
	nows := []time.Time{last}
	for _, end := range f.Histories() {
		if n := len(end.Copies); n > 0 && end.Copies[n-1].Time.After(last) {
			nows = append(nows, end.Copies[n-1].Time)
		}
	}
	return nows
}

// protectedCopies returns the names of the manifests that must not be pruned. For each timeline,
// these are the latest full copies, up to keep of them, from which the end of the timeline can be
// restored. A timeline that ended more than age before now is not protected.
//
// This is needed even if there is only one timeline. An outdated copy of the file that is open but
// receives no records belongs to the same timeline. Its full copies lack the later records, and
// must not displace the copies that have those records.
func (f *finder) protectedCopies(now time.Time, keep int, age time.Duration) map[string]bool {
	stays := f.followedCopy(now, age)
	for _, end := range append(f.Histories(), f.salvagedEnds()...) {
		if now.Sub(latestMoment(end, math.MaxUint64).Time) > age {
			continue
		}
		own := map[string]bool{}
		for _, g := range f.Ancestors(end) {
			if len(own) == keep {
				break
			}
			for _, way := range f.routes(destination{g: g, change: g.Last()}) {
				if len(own) < keep && way.copy.Pos <= f.sharedUpTo(way.g, end) {
					own[way.g.Object(way.copy.Name())] = true
				}
			}
		}
		maps.Copy(stays, own)
	}
	return stays
}

// uselessLogs returns the generations whose log starts with changes that no restore can use,
// because there is no earlier full copy to replay them on. The value is the last such change, or
// math.MaxUint64 for the entire log. busy lists the markers of the full copies in progress.
func (f *finder) uselessLogs(busy []string) map[*continuous.Generation]uint64 {
	useless := map[*continuous.Generation]uint64{}
	reached := map[string]bool{} // generations whose log has a full copy before its end
	for i, g := range f.All {
		s := f.Starts[g]
		startUnreadable := s == nil && g.Started
		if startUnreadable || slices.Contains(busy, busyName(g.Opening)) { // Its first copy may be in progress.
			reached[g.Name] = true
			continue
		}
		fromBefore := s != nil && s.Follows != nil && reached[s.Follows.Generation]
		reached[g.Name] = fromBefore || len(g.Copies) > 0
		switch {
		case fromBefore:
		case len(g.Copies) > 0:
			useless[g] = g.Copies[0].Change
		case i < len(f.All)-1:
			useless[g] = math.MaxUint64
		}
	}
	return useless
}

// removeLogs removes the segments that are useless because there is no earlier full copy to replay
// them on. It also removes the generations that this leaves empty.
func (p *pruner) removeLogs(ctx context.Context) error {
	busy, err := copiesInProgress(ctx, p.Client)
	if err != nil {
		return err
	}
	useless := p.uselessLogs(busy)
	for _, g := range p.All {
		last, ok := useless[g]
		if !ok {
			continue
		}
		err := p.removeSegments(ctx, g, func(s continuous.Segment) bool { return s.Last <= last })
		if err == nil && len(g.Copies) == 0 {
			err = p.Client.Delete(ctx, g.Object(continuous.StartName))
		}
		if err != nil {
			return err
		}
	}
	return p.removeUnedited(ctx)
}

// removeUnedited removes the continuous.UneditedHeader objects of the generations that no longer
// have a log.
func (p *pruner) removeUnedited(ctx context.Context) error {
	names, err := p.Client.List(ctx, continuous.UneditedIn)
	if err != nil {
		return err
	}
	var unused []string
	for _, name := range names {
		dir, ok := strings.CutPrefix(name, continuous.UneditedIn)
		if !ok || continuous.ParseGeneration(dir) == nil { // It does not belong to the backup.
			continue
		}
		if g := p.Named(dir); g == nil || len(g.Log) == 0 {
			unused = append(unused, name)
		}
	}
	return p.remove(ctx, unused, new(int))
}

// removeSegments removes the segments of a generation for which unused returns true.
func (p *pruner) removeSegments(ctx context.Context, g *continuous.Generation, unused func(continuous.Segment) bool) error {
	var names []string
	for _, s := range g.Log {
		if unused(s) {
			names = append(names, g.Object(s.Name()))
		}
	}
	g.Log = slices.DeleteFunc(g.Log, unused)
	return p.remove(ctx, names, &p.removed.Segments)
}

// removeCovered removes each segment whose changes are all contained in a longer, intact segment.
// The backup joins short segments into long ones and then deletes the short ones. They are left
// behind if the process exits in between, or if the delete fails.
func (p *pruner) removeCovered(ctx context.Context) error {
	for _, g := range p.All {
		var joins [][]continuous.Segment // each is a segment, followed by the ones that it covers
		for rest := g.Log; len(rest) > 0; {
			n := 1
			for n < len(rest) && rest[n].Last <= rest[0].Last {
				n++
			}
			if n > 1 {
				joins = append(joins, rest[:n])
			}
			rest = rest[n:]
		}
		var mu sync.Mutex
		unused := map[continuous.Segment]bool{}
		err := parallel.Each(ctx, continuous.Concurrency, len(joins), func(ctx context.Context, i int) error {
			_, _, err := g.ReadSegment(ctx, p.Client, &joins[i][0])
			if continuous.IsMissing(err) || errors.Is(err, engine.ErrNewer) {
				return nil
			}
			mu.Lock()
			defer mu.Unlock()
			for _, s := range joins[i][1:] {
				unused[s] = true
			}
			return err
		})
		if err == nil {
			err = p.removeSegments(ctx, g, func(s continuous.Segment) bool { return unused[s] })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// removeChunks removes the chunks that no manifest refers to. It lists the chunks first, then the
// full copies in progress, and then the manifests. This order protects the chunks of a concurrent
// copy: if one of its chunks is in the first list, the copy appears in the second list or in the
// third. For a copy that begins later, see sweep.
func (p *pruner) removeChunks(ctx context.Context) error {
	_, expired, err := listPrunes(ctx, p.Client)
	if err != nil {
		return err
	}
	_ = p.remove(ctx, expired, new(int)) // They do no harm, and a policy may deny access to them.
	for {
		unused, err := continuous.ReadChunks(ctx, p.Client)
		if err != nil {
			return err
		}
		read := map[string]bool{}
		if err := p.dropUsed(ctx, unused, read); err != nil {
			return err
		}
		if p.removed.Busy || len(unused) == 0 {
			return nil
		}
		more, err := p.sweep(ctx, unused, read)
		if !more {
			return err
		}
	}
}

// dropUsed takes the chunks that manifests refer to out of unused, or sets Pruned.Busy if it cannot
// tell. It skips the manifests in read, and adds the others.
func (p *pruner) dropUsed(ctx context.Context, unused, read map[string]bool) error {
	busy, err := copiesInProgress(ctx, p.Client)
	p.removed.Busy = len(busy) > 0
	if err != nil || p.removed.Busy {
		return err
	}
	all, err := continuous.ListGenerations(ctx, p.Client)
	if err != nil {
		return err
	}
	var mu sync.Mutex
	copies := slices.DeleteFunc(copiesOf(all), func(at placedCopy) bool { return read[at.g.Object(at.Name())] })
	err = parallel.Each(ctx, continuous.Concurrency, len(copies), func(ctx context.Context, i int) error {
		_, chunks, err := copies[i].g.ReadCopy(ctx, p.Client, &copies[i].FullCopy)
		mu.Lock()
		defer mu.Unlock()
		read[copies[i].g.Object(copies[i].Name())] = true
		for _, id := range chunks {
			delete(unused, continuous.ChunkName(id))
		}
		return err
	})
	p.removed.Busy = err != nil
	if p.removed.Busy {
		return ctx.Err()
	}
	return nil
}
