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
)

// Generation is what one opening of the database has written to a backup.
type Generation struct {
	Name    string
	Follows string   // the generation that it continues; "" if it begins with its first full copy
	Copies  []Moment // the full copies, oldest first
	Newest  *Moment  // the last one that it has; nil if there is none yet
	// Gaps are parts of the log that are missing, because the target failed for too long. The moments between the first one and the
	// next full copy cannot be restored.
	Gaps []Gap
	// Database is the Identity.ID of the database that wrote it, as its OpenReport has it; "" if the beginning of the generation is damaged.
	Database string
}

// Gap is a missing part of a log.
type Gap struct {
	After Moment // the last one before it; zero if the log begins with it
	// Changes is how many changes are missing.
	Changes uint64
}

// List returns the generations of a backup, oldest first. It reads names only, and how each generation begins.
func List(ctx context.Context, t Target) ([]Generation, error) {
	f, err := newFinder(ctx, newClient(t))
	if err != nil {
		return nil, fmt.Errorf("backup: list: %w", err)
	}
	var all []Generation
	for _, g := range f.all {
		one := Generation{Name: g.name, Newest: g.newest(math.MaxUint64), Gaps: g.gaps()}
		if s := f.starts[g]; s != nil {
			if one.Database = s.Store; s.Follows != nil {
				one.Follows = s.Follows.Generation
			}
		}
		for _, c := range g.copies {
			one.Copies = append(one.Copies, Moment{Generation: g.name, Pos: c.pos, Time: c.time})
		}
		all = append(all, one)
	}
	return all, ctx.Err()
}

// Checked says what a Check has read and found.
type Checked struct {
	Generations, Copies, Segments, Chunks int
	Bytes                                 int64     // that were read
	Problems                              []Problem // none if every moment can be restored
}

// OK reports whether nothing is damaged or missing.
func (c *Checked) OK() bool { return len(c.Problems) == 0 }

// Problem is a part of a backup that is damaged or missing.
type Problem struct {
	Object string // its name in the target
	Why    error
}

func (p Problem) String() string { return p.Why.Error() }

// Check reads everything that a backup has, and compares it with what was written. Its error says that it could not go on; what it
// finds is in Problems. A damaged chunk is stored again by the next full copy if it is removed from the target and the
// database still has its bytes.
func Check(ctx context.Context, t Target) (Checked, error) {
	k := checker{c: newClient(t), chunks: map[[sha256.Size]byte]int64{}}
	err := k.run(ctx)
	if err != nil {
		err = fmt.Errorf("backup: check: %w", err)
	}
	slices.SortFunc(k.found.Problems, func(a, b Problem) int { return cmp.Compare(a.Object, b.Object) })
	return k.found, err
}

type checker struct {
	c      *client
	chunks map[[sha256.Size]byte]int64 // of all full copies, with their lengths

	mu    sync.Mutex
	found Checked
}

// add counts what was read. It returns an error if the check cannot go on.
func (k *checker) add(ctx context.Context, object string, err error, count *int, bytes int64) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if errors.Is(err, fs.ErrNotExist) { // it may have been joined with others, or removed by a Prune
		if names, err := k.c.list(ctx, object); err == nil && len(names) == 0 && !strings.HasPrefix(object, chunksIn) {
			return nil
		}
	}
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err == nil:
		*count++
		k.found.Bytes += bytes
	case isMissing(err) || errors.Is(err, engine.ErrNewer):
		k.found.Problems = append(k.found.Problems, Problem{object, err})
	default:
		return err
	}
	return nil
}

func (k *checker) run(ctx context.Context) error {
	all, err := readCatalog(ctx, k.c)
	if err != nil {
		return err
	}
	objects := 0
	for _, g := range all {
		objects += 1 + len(g.log)
		for i := range g.copies {
			at := &g.copies[i]
			h, chunks, err := g.readCopy(ctx, k.c, at)
			if err := k.add(ctx, g.object(at.name()), err, &k.found.Copies, 0); err != nil {
				return err
			}
			for i, hash := range chunks {
				k.chunks[hash] = h.length(i)
			}
		}
	}
	if err := k.c.expect(ctx, objects+len(k.chunks)); err != nil {
		return err
	}
	for _, g := range all {
		_, err := g.readStart(ctx, k.c)
		if err := k.add(ctx, g.object(startName), err, &k.found.Generations, 0); err != nil {
			return err
		}
		for _, gap := range g.gaps() {
			k.found.Problems = append(k.found.Problems, Problem{g.object("log"), fmt.Errorf("%s: %d changes after %v are missing", g.object("log"), gap.Changes, gap.After)})
		}
		for i := range g.log {
			s := &g.log[i]
			_, changes, err := g.readSegment(ctx, k.c, s)
			bytes := int64(0)
			for _, c := range changes {
				bytes += int64(len(c.Bytes))
			}
			if err := k.add(ctx, g.object(s.name()), err, &k.found.Segments, bytes); err != nil {
				return err
			}
		}
	}
	return k.readAll(ctx)
}

// readAll reads each chunk once.
func (k *checker) readAll(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	next := make(chan [sha256.Size]byte)
	var workers sync.WaitGroup
	for range copyWorkers {
		workers.Go(func() {
			for hash := range next {
				_, err := readChunk(ctx, k.c, hash, k.chunks[hash])
				if err := k.add(ctx, chunkName(hash), err, &k.found.Chunks, k.chunks[hash]); err != nil {
					cancel(err)
				}
			}
		})
	}
	for hash := range k.chunks {
		select {
		case next <- hash:
		case <-ctx.Done():
		}
	}
	close(next)
	workers.Wait()
	return context.Cause(ctx)
}
