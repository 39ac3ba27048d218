package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/text/plural"
)

// A Generation is the part of a backup that was written between one Open of the database and the
// matching Close.
type Generation struct {
	Name string
	// Follows is the name of the earlier generation that this generation continues. It is "" if
	// this generation starts with its own full copy instead.
	Follows string
	Copies  []Moment // the full copies, oldest first
	Newest  *Moment  // the generation's latest point in time; nil if there is none yet
	// Gaps lists the ranges of changes that are missing from the generation's log because the
	// target failed for too long. After each gap, no point in time can be restored until the next
	// full copy. Gaps that have no earlier full copy to restore from are omitted.
	Gaps []Gap
	// Database is the ID of the database that wrote the generation. DB.OpenReport returns the same
	// ID as Identity.ID. Database is "" if the object that records the start of the generation is
	// corrupt.
	Database string
}

// A Gap is a range of changes that is missing from the log of a generation.
type Gap struct {
	After Moment // the last point in time before the gap; zero if the log starts with the gap
	// Changes is the number of missing changes.
	Changes uint64
}

// List returns the generations of a backup, oldest first. It does not verify the backed-up data:
// the result is based on the names of the objects, and on the small object that records the start
// of each generation. Use [Check] to verify the data.
func List(ctx context.Context, t Target) ([]Generation, error) {
	f, err := newFinder(ctx, continuous.NewClient(t))
	if err != nil {
		return nil, fmt.Errorf("backup: list: %w", err)
	}
	var all []Generation
	gaps := f.neededGaps()
	for _, g := range f.All {
		one := Generation{Name: g.Name, Newest: latestMoment(g, math.MaxUint64), Gaps: gaps[g]}
		if s := f.Starts[g]; s != nil {
			one.Database = s.Store
			if s.Follows != nil {
				one.Follows = s.Follows.Generation
			}
		}
		for _, c := range g.Copies {
			one.Copies = append(one.Copies, Moment{Generation: g.Name, Pos: c.Pos, Time: c.Time})
		}
		all = append(all, one)
	}
	return all, ctx.Err()
}

// Checked is the result of a Check.
type Checked struct {
	Generations, Copies, Segments, Chunks int
	Bytes                                 int64     // the total size of the data that was read
	Problems                              []Problem // empty if every point in time can be restored
}

// OK reports whether nothing is corrupt or missing.
func (c *Checked) OK() bool { return len(c.Problems) == 0 }

// A Problem is a part of a backup that is corrupt or missing.
type Problem struct {
	Object string // the name of the corrupt or missing object in the target
	Why    error
}

func (p Problem) String() string { return p.Why.Error() }

// Check reads every object of a backup and verifies it. Missing and corrupt objects are reported in
// Checked.Problems; an error means that the check could not continue.
//
// To repair a corrupt chunk, remove it from the target. The next full copy uploads the chunk again,
// provided that the database file still contains the same bytes.
func Check(ctx context.Context, t Target) (Checked, error) {
	c := checker{client: continuous.NewClient(t), chunks: map[[sha256.Size]byte]int64{}}
	err := c.run(ctx)
	if err != nil {
		err = fmt.Errorf("backup: check: %w", err)
	}
	slices.SortFunc(c.found.Problems, func(a, b Problem) int { return cmp.Compare(a.Object, b.Object) })
	return c.found, err
}

type checker struct {
	client *continuous.Client
	chunks map[[sha256.Size]byte]int64 // the chunks of all full copies, with their lengths

	mu    sync.Mutex
	found Checked
}

// add records the result of reading an object. It returns an error if the check cannot continue.
func (c *checker) add(ctx context.Context, object string, err error, count *int, bytes int64) error {
	if errors.Is(err, fs.ErrNotExist) && !strings.HasPrefix(object, continuous.ChunksIn) { // It may have been joined or pruned.
		if names, err := c.client.List(ctx, object); err != nil || len(names) == 0 {
			return err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err == nil:
		*count++
		c.found.Bytes += bytes
	case continuous.IsMissing(err) || errors.Is(err, engine.ErrNewer):
		c.found.Problems = append(c.found.Problems, Problem{object, err})
	default:
		return err
	}
	return nil
}

func (c *checker) run(ctx context.Context) error {
	all, err := continuous.ListGenerations(ctx, c.client)
	if err != nil {
		return err
	}
	copies := copiesOf(all)
	err = continuous.InParallel(ctx, len(copies), func(ctx context.Context, i int) error { return c.manifest(ctx, &copies[i]) })
	if err != nil {
		return err
	}
	var reads []func(context.Context) error
	f := finder{continuous.NewCatalog(c.client, all)}
	for _, g := range all {
		reads = append(reads, func(ctx context.Context) error { return c.start(ctx, &f, g) })
		for i := range g.Log {
			reads = append(reads, func(ctx context.Context) error { return c.segment(ctx, g, &g.Log[i]) })
		}
	}
	for id, length := range c.chunks {
		reads = append(reads, func(ctx context.Context) error {
			_, err := continuous.ReadChunk(ctx, c.client, id, length)
			return c.add(ctx, continuous.ChunkName(id), err, &c.found.Chunks, length)
		})
	}
	if err := c.client.Expect(ctx, len(reads)); err != nil {
		return err
	}
	if err := continuous.InParallel(ctx, len(reads), func(ctx context.Context, i int) error { return reads[i](ctx) }); err != nil {
		return err
	}
	gaps := f.neededGaps()
	for _, g := range all {
		for _, gap := range gaps[g] {
			where := "at its start"
			if gap.After != (Moment{}) {
				where = fmt.Sprint("after ", gap.After)
			}
			c.found.Problems = append(c.found.Problems, Problem{g.Object("log"), fmt.Errorf("%s: %s %s %s missing", g.Object("log"), plural.Count(gap.Changes, "change"), where, plural.Pick(gap.Changes, "is", "are"))})
		}
	}
	return nil
}

// start reads the start object of a generation and adds it to f.
func (c *checker) start(ctx context.Context, f *finder, g *continuous.Generation) error {
	s, err := g.ReadStart(ctx, c.client)
	c.mu.Lock()
	if err == nil {
		f.Starts[g] = &s
	} else if errors.Is(err, fs.ErrNotExist) { // It may have been pruned since it was listed.
		g.Started = false
	}
	c.mu.Unlock()
	copiedBefore := func(h *continuous.Generation) bool { return h.Number < g.Number && len(h.Copies) > 0 }
	if errors.Is(err, fs.ErrNotExist) && len(g.Copies) == 0 && slices.ContainsFunc(f.All, copiedBefore) {
		// Only the start links this log to a full copy, and a prune removes it after the log.
		left, err := c.client.List(ctx, g.Object("log/"))
		if err != nil || len(left) == 0 {
			return err
		}
		err = fmt.Errorf("%w: %s is missing, so the log of its generation cannot be restored", engine.ErrCorrupt, g.Object(continuous.StartName))
		return c.add(ctx, g.Object(continuous.StartName), err, &c.found.Generations, 0)
	}
	return c.add(ctx, g.Object(continuous.StartName), err, &c.found.Generations, 0)
}

// manifest reads the manifest of a full copy and collects its chunks.
func (c *checker) manifest(ctx context.Context, at *placed) error {
	h, chunks, err := at.g.ReadCopy(ctx, c.client, &at.FullCopy)
	if err == nil {
		c.mu.Lock()
		for i, id := range h.Stored(chunks) {
			c.chunks[id] = h.Length(i)
		}
		c.mu.Unlock()
	} else if errors.Is(err, fs.ErrNotExist) { // It may have been pruned, along with its log.
		c.mu.Lock()
		at.g.Copies = slices.DeleteFunc(at.g.Copies, func(f continuous.FullCopy) bool { return f == at.FullCopy })
		c.mu.Unlock()
	}
	return c.add(ctx, at.g.Object(at.Name()), err, &c.found.Copies, 0)
}

func (c *checker) segment(ctx context.Context, g *continuous.Generation, s *continuous.Segment) error {
	_, changes, err := g.ReadSegment(ctx, c.client, s)
	var bytes int64
	for _, change := range changes {
		bytes += int64(len(change.Bytes))
	}
	return c.add(ctx, g.Object(s.Name()), err, &c.found.Segments, bytes)
}

// neededGaps returns the gaps in each generation's log that a restore could have to cross. If one
// generation continues another, these include the changes missing on either side of the link.
func (f *finder) neededGaps() map[*continuous.Generation][]Gap {
	linked := map[*continuous.Generation]bool{} // a restore can enter its log from an earlier generation
	left := map[*continuous.Generation]uint64{} // the last change after which a restore can leave its log
	for _, g := range f.All {
		s := f.Starts[g]
		if s == nil || s.Follows == nil {
			continue
		}
		before := f.Named(s.Follows.Generation)
		if before == nil || before.Number >= g.Number {
			continue
		}
		if linked[before] || (len(before.Copies) > 0 && before.Copies[0].Change <= s.Follows.Change) {
			linked[g], left[before] = true, max(left[before], s.Follows.Change)
		}
	}
	useless, gaps := f.uselessLogs(nil), map[*continuous.Generation][]Gap{}
	for _, g := range f.All {
		// An empty segment marks each link, so that changes missing next to it form a gap.
		marked := *g
		marked.Log = slices.Clone(g.Log)
		if linked[g] {
			first := f.Starts[g].Follows.First
			marked.Log = append(marked.Log, continuous.Segment{First: first, Last: first - 1})
		}
		if last := left[g]; last > g.Last() {
			marked.Log = append(marked.Log, continuous.Segment{First: last + 1, Last: last})
		}
		if last, ok := useless[g]; ok {
			gaps[g] = gapsAfter(&marked, last)
		} else {
			gaps[g] = gapsOf(&marked)
		}
	}
	return gaps
}

// gapsOf returns the ranges of changes that are missing from the generation's log, up to its last
// segment or full copy.
func gapsOf(g *continuous.Generation) (gaps []Gap) {
	all := slices.Clone(g.Log)
	// Unless changes were dropped, the log contains every change up to a full copy.
	for _, c := range g.Copies {
		all = append(all, continuous.Segment{First: c.Change + 1, Last: c.Change, Pos: c.Pos, To: c.Time})
	}
	slices.SortStableFunc(all, func(a, b continuous.Segment) int { return cmp.Compare(a.First, b.First) })
	var before *continuous.Segment // the segment that reaches furthest so far
	for i := range all {
		s := &all[i]
		if before != nil && s.First > before.Last+1 {
			gap := Gap{Changes: s.First - before.Last - 1}
			if !before.To.IsZero() { // Otherwise it only marks a link; see finder.neededGaps.
				gap.After = Moment{Generation: g.Name, Pos: before.Pos, Time: before.To}
			}
			gaps = append(gaps, gap)
		}
		if before == nil || s.Last > before.Last {
			before = s
		}
	}
	return gaps
}

// gapsAfter is like gapsOf, but ignores the segments that end at or before the given change, which
// comes from [finder.uselessLogs]. No restore needs those segments, and gaps between them are
// normal, because a prune removes them in any order and can be interrupted.
func gapsAfter(g *continuous.Generation, change uint64) []Gap {
	needed := *g
	needed.Log = slices.DeleteFunc(slices.Clone(g.Log), func(s continuous.Segment) bool { return s.Last <= change })
	return gapsOf(&needed)
}
