package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/run/parallel"
	"github.com/liap-tui/savepoint/internal/text/plural"
)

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
	err = parallel.Each(ctx, continuous.Concurrency, len(copies), func(ctx context.Context, i int) error {
		return c.checkManifest(ctx, &copies[i])
	})
	if err != nil {
		return err
	}
	var reads []func(context.Context) error
	f := finder{continuous.NewCatalog(c.client, all)}
	for _, g := range all {
		reads = append(reads, func(ctx context.Context) error { return c.checkStart(ctx, &f, g) })
		for i := range g.Log {
			reads = append(reads, func(ctx context.Context) error { return c.checkSegment(ctx, g, &g.Log[i]) })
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
	err = parallel.Each(ctx, continuous.Concurrency, len(reads), func(ctx context.Context, i int) error {
		return reads[i](ctx)
	})
	if err != nil {
		return err
	}
	gaps := f.neededGaps()
	for _, g := range all {
		for _, gap := range gaps[g] {
			where := "at its start"
			if gap.After != (Moment{}) {
				where = fmt.Sprint("after ", gap.After)
			}
			log := g.Object("log")
			why := fmt.Errorf("%s: %s %s %s missing", log, plural.Count(gap.Changes, "change"), where, plural.Pick(gap.Changes, "is", "are"))
			c.found.Problems = append(c.found.Problems, Problem{log, why})
		}
	}
	return nil
}

// checkStart reads the start object of a generation and adds it to f.
func (c *checker) checkStart(ctx context.Context, f *finder, g *continuous.Generation) error {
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

// checkManifest reads the manifest of a full copy and collects its chunks.
func (c *checker) checkManifest(ctx context.Context, at *placedCopy) error {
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

func (c *checker) checkSegment(ctx context.Context, g *continuous.Generation, s *continuous.Segment) error {
	_, changes, err := g.ReadSegment(ctx, c.client, s)
	var bytes int64
	for _, change := range changes {
		bytes += int64(len(change.Bytes))
	}
	return c.add(ctx, g.Object(s.Name()), err, &c.found.Segments, bytes)
}
