package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/liap-tui/savepoint/engine"
)

// Object names. A generation holds the changes written between one Open and the matching Close. Its
// name consists of its number and the ID of that Open.
//
//	generations/000012-9f3c5a1200b7d4e8/start
//	generations/000012-9f3c5a1200b7d4e8/log/000000000001-000000000064-p000000000120-20261221T051147.123456Z-20261221T051147.623456Z
//	generations/000012-9f3c5a1200b7d4e8/copies/000000000064-p000000000120-20261221T051147.123456Z
//	chunks/9f/9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08
//	busy/9f3c5a1200b7d4e8
//	pruning/20261221T051147.123456Z-5be0cd19137e2179
//	unedited/000012-9f3c5a1200b7d4e8
//
// Names include the position and the time so that fewer objects have to be read. Both are checked
// against the object's contents when it is read.
const (
	generationsIn = "generations/"
	chunksIn      = "chunks/"
	busyIn        = "busy/"
	pruningIn     = "pruning/"
	uneditedIn    = "unedited/"
	startName     = "start"
	timeForm      = "20060102T150405.000000Z"
)

// segment describes a log object, as parsed from its name.
type segment struct {
	first, last uint64
	pos         uint64    // after the last change
	from, to    time.Time // times of the earliest and the last change
}

func (s *segment) name() string {
	return fmt.Sprintf("log/%012d-%012d-p%012d-%s-%s", s.first, s.last, s.pos, s.from.UTC().Format(timeForm), s.to.UTC().Format(timeForm))
}

// full describes a full copy, as parsed from its name.
type full struct {
	change, pos uint64
	time        time.Time
}

func (f *full) name() string {
	return fmt.Sprintf("copies/%012d-p%012d-%s", f.change, f.pos, f.time.UTC().Format(timeForm))
}

// generation describes a generation, as derived from the object names in a target.
type generation struct {
	name    string
	number  uint64
	opening uint64
	copies  []full    // ascending
	log     []segment // sorted by first change; a longer segment precedes those that it covers
	started bool      // its start object exists
}

// last returns the number of the generation's last change, or 0 if there is none.
func (g *generation) last() (n uint64) {
	for i := range g.log {
		n = max(n, g.log[i].last)
	}
	if k := len(g.copies); k > 0 {
		n = max(n, g.copies[k-1].change)
	}
	return n
}

// reach returns the last change that a replay of the generation's log can reach without crossing a
// gap. The replay starts after the change numbered from.
func (g *generation) reach(from uint64) uint64 {
	for _, s := range g.log { // sorted by first change
		if s.first <= from+1 {
			from = max(from, s.last)
		}
	}
	return from
}

func (g *generation) object(name string) string { return generationsIn + g.name + "/" + name }

func generationName(number, opening uint64) string { return fmt.Sprintf("%06d-%016x", number, opening) }

// readCatalog lists the generations in a target, oldest first. It ignores names that do not belong
// to a backup.
func readCatalog(ctx context.Context, c *client) ([]*generation, error) {
	names, err := c.list(ctx, generationsIn)
	if err != nil {
		return nil, err
	}
	found := map[string]*generation{}
	for _, name := range names {
		rest, ok := strings.CutPrefix(name, generationsIn)
		dir, object, ok2 := strings.Cut(rest, "/")
		if !ok || !ok2 {
			continue
		}
		g := found[dir]
		if g == nil {
			if g = parseGeneration(dir); g == nil {
				continue
			}
			found[dir] = g
		}
		g.add(object)
	}
	var all []*generation
	for _, g := range found {
		slices.SortFunc(g.copies, func(a, b full) int { return cmp.Compare(a.change, b.change) })
		slices.SortFunc(g.log, func(a, b segment) int {
			return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(b.last, a.last))
		})
		all = append(all, g)
	}
	slices.SortFunc(all, func(a, b *generation) int {
		return cmp.Or(cmp.Compare(a.number, b.number), cmp.Compare(a.name, b.name))
	})
	return all, nil
}

func parseGeneration(dir string) *generation {
	number, opening, ok := strings.Cut(dir, "-")
	g := &generation{name: dir}
	var err, err2 error
	g.number, err = strconv.ParseUint(number, 10, 64)
	g.opening, err2 = strconv.ParseUint(opening, 16, 64)
	if !ok || err != nil || err2 != nil || dir != generationName(g.number, g.opening) {
		return nil
	}
	return g
}

// add adds an object, given its name relative to the generation.
func (g *generation) add(object string) {
	if object == startName {
		g.started = true
		return
	}
	kind, name := path.Split(object)
	parts := strings.Split(name, "-")
	// Parse errors are caught below, where the rebuilt name differs from the original.
	number := func(i int) uint64 {
		n, _ := strconv.ParseUint(strings.TrimPrefix(parts[i], "p"), 10, 64)
		return n
	}
	at := func(i int) time.Time {
		t, _ := time.Parse(timeForm, parts[i])
		return t
	}
	switch {
	case kind == "log/" && len(parts) == 5:
		if s := (segment{number(0), number(1), number(2), at(3), at(4)}); s.name() == object && s.first > 0 && s.first <= s.last {
			g.log = append(g.log, s)
		}
	case kind == "copies/" && len(parts) == 3:
		if f := (full{number(0), number(1), at(2)}); f.name() == object {
			g.copies = append(g.copies, f)
		}
	}
}

// readStart reads the generation's start object.
func (g *generation) readStart(ctx context.Context, c *client) (s startHeader, err error) {
	err = c.read(ctx, g.object(startName), maxStart, func(b []byte) error {
		s = startHeader{}
		b, err := decodeObject(b, "start", &s)
		if err != nil {
			return err
		}
		if s.eras, err = parseEras(b); err != nil {
			return err
		}
		if s.Opening != g.opening || s.Follows != nil && s.Follows.First == 0 {
			return fmt.Errorf("%w: the object's name and its content identify different generations of the backup", engine.ErrCorrupt)
		}
		return nil
	})
	return s, err
}

// isMissing reports whether err means that part of a backup is missing or corrupt.
func isMissing(err error) bool {
	return errors.Is(err, engine.ErrCorrupt) || errors.Is(err, fs.ErrNotExist)
}

// refresh lists the target again to update g.log, and reports whether it succeeded.
func (g *generation) refresh(ctx context.Context, c *client) bool {
	all, err := readCatalog(ctx, c)
	i := slices.IndexFunc(all, func(now *generation) bool { return now.name == g.name })
	if err != nil || i < 0 {
		return false
	}
	g.log = all[i].log
	return true
}

// readFrom returns all changes of the longest segment that contains the given change. If that
// segment is corrupt, it tries the other segments that contain the change.
func (g *generation) readFrom(ctx context.Context, c *client, change uint64) ([]engine.Change, error) {
	err := fmt.Errorf("%w: no log segment of generation %s contains change %d", engine.ErrCorrupt, g.name, change)
	for i := range g.log {
		s := &g.log[i]
		if s.first > change || s.last < change {
			continue
		}
		var changes []engine.Change
		if _, changes, err = g.readSegment(ctx, c, s); err == nil {
			return changes, nil
		}
		if !isMissing(err) {
			return nil, err
		}
	}
	return nil, err
}

// readCurrent is like readFrom, but lists the generation again if the segment no longer exists. It
// may have been merged into a larger one since the last listing.
func (g *generation) readCurrent(ctx context.Context, c *client, change uint64) ([]engine.Change, error) {
	changes, err := g.readFrom(ctx, c, change)
	if errors.Is(err, fs.ErrNotExist) && g.refresh(ctx, c) {
		return g.readFrom(ctx, c, change)
	}
	return changes, err
}

// gaps returns the ranges of changes that are missing from the generation's log, up to its last
// segment or full copy.
func (g *generation) gaps() (gaps []Gap) {
	all := slices.Clone(g.log)
	// Unless changes were dropped, the log contains every change up to a full copy.
	for _, c := range g.copies {
		all = append(all, segment{first: c.change + 1, last: c.change, pos: c.pos, to: c.time})
	}
	slices.SortStableFunc(all, func(a, b segment) int { return cmp.Compare(a.first, b.first) })
	var before *segment // the segment that reaches furthest so far
	for i := range all {
		s := &all[i]
		if before != nil && s.first > before.last+1 {
			gap := Gap{Changes: s.first - before.last - 1}
			if !before.to.IsZero() { // Otherwise it only marks a link; see finder.neededGaps.
				gap.After = Moment{Generation: g.name, Pos: before.pos, Time: before.to}
			}
			gaps = append(gaps, gap)
		}
		if before == nil || s.last > before.last {
			before = s
		}
	}
	return gaps
}

// readCopy reads the manifest of a full copy.
func (g *generation) readCopy(ctx context.Context, c *client, f *full) (h copyHeader, chunks [][sha256.Size]byte, err error) {
	err = c.read(ctx, g.object(f.name()), maxManifest, func(b []byte) error {
		h = copyHeader{}
		b, err := decodeObject(b, "copy", &h)
		if err != nil {
			return err
		}
		if h.Change != f.change || h.Pos != f.pos || !h.Time.Equal(f.time) {
			return fmt.Errorf("%w: the manifest does not match its name: its content describes a different full copy, which ends with change %d", engine.ErrCorrupt, h.Change)
		}
		chunks, err = h.parseHashes(b)
		return err
	})
	return h, chunks, err
}

// inParallel calls fn for each number below n, in up to copyWorkers goroutines, and stops at the
// first error.
func inParallel(ctx context.Context, n int, fn func(ctx context.Context, i int) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var next atomic.Int64
	var workers sync.WaitGroup
	for range min(copyWorkers, n) {
		workers.Go(func() {
			for ctx.Err() == nil {
				i := int(next.Add(1)) - 1
				if i >= n {
					return
				}
				if err := fn(ctx, i); err != nil {
					cancel(err)
				}
			}
		})
	}
	workers.Wait()
	return context.Cause(ctx)
}
