package continuous

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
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
	GenerationsIn = "generations/"
	ChunksIn      = "chunks/"
	BusyIn        = "busy/"
	PruningIn     = "pruning/"
	UneditedIn    = "unedited/"
	StartName     = "start"
	TimeForm      = "20060102T150405.000000Z"
)

// Segment describes a log object, as parsed from its name.
type Segment struct {
	First, Last uint64
	Pos         uint64    // after the last change
	From, To    time.Time // times of the earliest and the last change
}

// Name returns the name of the segment's object, relative to its generation.
func (s *Segment) Name() string {
	return fmt.Sprintf("log/%012d-%012d-p%012d-%s-%s", s.First, s.Last, s.Pos, s.From.UTC().Format(TimeForm), s.To.UTC().Format(TimeForm))
}

// FullCopy describes a full copy, as parsed from its name.
type FullCopy struct {
	Change, Pos uint64
	Time        time.Time
}

// Name returns the name of the copy's manifest, relative to its generation.
func (f *FullCopy) Name() string {
	return fmt.Sprintf("copies/%012d-p%012d-%s", f.Change, f.Pos, f.Time.UTC().Format(TimeForm))
}

// Generation describes a generation, as derived from the object names in a target.
type Generation struct {
	Name    string
	Number  uint64
	Opening uint64
	Copies  []FullCopy // ascending
	Log     []Segment  // sorted by first change; a longer segment precedes those that it covers
	Started bool       // its start object exists
}

// Last returns the number of the generation's last change, or 0 if there is none.
func (g *Generation) Last() (n uint64) {
	for i := range g.Log {
		n = max(n, g.Log[i].Last)
	}
	if k := len(g.Copies); k > 0 {
		n = max(n, g.Copies[k-1].Change)
	}
	return n
}

// Reach returns the last change that a replay of the generation's log can reach without crossing a
// gap. The replay starts after the change numbered from.
func (g *Generation) Reach(from uint64) uint64 {
	for _, s := range g.Log { // sorted by first change
		if s.First <= from+1 {
			from = max(from, s.Last)
		}
	}
	return from
}

// Object returns the full name of an object, given its name relative to the generation.
func (g *Generation) Object(name string) string { return GenerationsIn + g.Name + "/" + name }

// GenerationName returns the name of a generation, given its number and the ID of its Open.
func GenerationName(number, opening uint64) string { return fmt.Sprintf("%06d-%016x", number, opening) }

// ListGenerations lists the generations in a target, oldest first. It ignores names that do not
// belong to a backup.
func ListGenerations(ctx context.Context, c *Client) ([]*Generation, error) {
	names, err := c.List(ctx, GenerationsIn)
	if err != nil {
		return nil, err
	}
	found := map[string]*Generation{}
	for _, name := range names {
		rest, ok := strings.CutPrefix(name, GenerationsIn)
		dir, object, ok2 := strings.Cut(rest, "/")
		if !ok || !ok2 {
			continue
		}
		g := found[dir]
		if g == nil {
			g = ParseGeneration(dir)
			if g == nil {
				continue
			}
			found[dir] = g
		}
		g.Add(object)
	}
	var all []*Generation
	for _, g := range found {
		slices.SortFunc(g.Copies, func(a, b FullCopy) int { return cmp.Compare(a.Change, b.Change) })
		slices.SortFunc(g.Log, func(a, b Segment) int {
			return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(b.Last, a.Last))
		})
		all = append(all, g)
	}
	slices.SortFunc(all, func(a, b *Generation) int {
		return cmp.Or(cmp.Compare(a.Number, b.Number), cmp.Compare(a.Name, b.Name))
	})
	return all, nil
}

// ParseGeneration returns the generation with the name dir, without objects. It returns nil if dir
// is not the name of a generation.
func ParseGeneration(dir string) *Generation {
	number, opening, ok := strings.Cut(dir, "-")
	g := &Generation{Name: dir}
	var err, err2 error
	g.Number, err = strconv.ParseUint(number, 10, 64)
	g.Opening, err2 = strconv.ParseUint(opening, 16, 64)
	if !ok || err != nil || err2 != nil || dir != GenerationName(g.Number, g.Opening) {
		return nil
	}
	return g
}

// Add adds an object, given its name relative to the generation.
func (g *Generation) Add(object string) {
	if object == StartName {
		g.Started = true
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
		t, _ := time.Parse(TimeForm, parts[i])
		return t
	}
	switch {
	case kind == "log/" && len(parts) == 5:
		s := Segment{First: number(0), Last: number(1), Pos: number(2), From: at(3), To: at(4)}
		if s.Name() == object && s.First > 0 && s.First <= s.Last {
			g.Log = append(g.Log, s)
		}
	case kind == "copies/" && len(parts) == 3:
		f := FullCopy{Change: number(0), Pos: number(1), Time: at(2)}
		if f.Name() == object {
			g.Copies = append(g.Copies, f)
		}
	}
}

// ReadStart reads the generation's start object.
func (g *Generation) ReadStart(ctx context.Context, c *Client) (s StartHeader, err error) {
	err = c.Read(ctx, g.Object(StartName), MaxStart, func(b []byte) error {
		s = StartHeader{}
		b, err := DecodeObject(b, "start", &s)
		if err != nil {
			return err
		}
		if s.Eras, err = parseEras(b); err != nil {
			return err
		}
		invalidLink := s.Follows != nil && s.Follows.First == 0
		if s.Opening != g.Opening || invalidLink {
			return fmt.Errorf("%w: the object's name and its content identify different generations of the backup", engine.ErrCorrupt)
		}
		return nil
	})
	return s, err
}

// Refresh lists the target again to update g.Log. If g is no longer listed, g.Log is unchanged.
func (g *Generation) Refresh(ctx context.Context, c *Client) error {
	all, err := ListGenerations(ctx, c)
	if i := slices.IndexFunc(all, func(now *Generation) bool { return now.Name == g.Name }); i >= 0 {
		g.Log = all[i].Log
	}
	return err
}

// ReadFrom returns all changes of the longest segment that contains the given change. If that
// segment is corrupt, it tries the other segments that contain the change.
func (g *Generation) ReadFrom(ctx context.Context, c *Client, change uint64) ([]engine.Change, error) {
	err := fmt.Errorf("%w: no log segment of generation %s contains change %d", engine.ErrCorrupt, g.Name, change)
	for i := range g.Log {
		s := &g.Log[i]
		if s.First > change || s.Last < change {
			continue
		}
		var changes []engine.Change
		if _, changes, err = g.ReadSegment(ctx, c, s); err == nil {
			return changes, nil
		}
		if !IsMissing(err) {
			return nil, err
		}
	}
	return nil, err
}

// ReadCurrent is like ReadFrom, but lists the generation again if the segment no longer exists. It
// may have been merged into a larger one since the last listing.
func (g *Generation) ReadCurrent(ctx context.Context, c *Client, change uint64) ([]engine.Change, error) {
	changes, err := g.ReadFrom(ctx, c, change)
	if !errors.Is(err, fs.ErrNotExist) {
		return changes, err
	}
	if err := g.Refresh(ctx, c); err != nil {
		return nil, err
	}
	return g.ReadFrom(ctx, c, change)
}

// ReadCopy reads the manifest of a full copy.
func (g *Generation) ReadCopy(ctx context.Context, c *Client, f *FullCopy) (h CopyHeader, chunks [][sha256.Size]byte, err error) {
	err = c.Read(ctx, g.Object(f.Name()), MaxManifest, func(b []byte) error {
		h = CopyHeader{}
		b, err := DecodeObject(b, "copy", &h)
		if err != nil {
			return err
		}
		if h.Change != f.Change || h.Pos != f.Pos || !h.Time.Equal(f.Time) {
			return fmt.Errorf("%w: the manifest does not match its name: its content describes a different full copy, which ends with change %d", engine.ErrCorrupt, h.Change)
		}
		if h.Object != CopyObject { // Format 1 does not record edits, so any may precede the copy.
			h.Edited = h.Time
		}
		chunks, err = h.parseHashes(b)
		return err
	})
	return h, chunks, err
}

// LastPos returns the generation's last position, or 0 if there is none.
func (g *Generation) LastPos() uint64 {
	if m := g.Latest(math.MaxUint64); m != nil {
		return m.Pos
	}
	return 0
}

// posAfter returns the position after the given change, which should be the last change of a
// segment. Otherwise it returns the generation's last position.
func (g *Generation) posAfter(change uint64) uint64 {
	for i := range g.Log {
		if g.Log[i].Last == change {
			return g.Log[i].Pos
		}
	}
	return g.LastPos()
}

// A Moment is a point in time of a generation. It converts to backup.Moment.
type Moment struct {
	Generation string
	Pos        uint64
	Time       time.Time
}

// Latest returns the latest point in time of g whose position is at most upTo, or nil if there is
// none. It considers only the positions and times in the names of g's objects.
func (g *Generation) Latest(upTo uint64) *Moment {
	var last uint64
	var latest *Segment
	for i := range g.Log {
		if s := &g.Log[i]; s.Last >= last && s.Pos <= upTo {
			last = s.Last
			latest = s
		}
	}
	for _, c := range slices.Backward(g.Copies) {
		if c.Change >= last && c.Pos <= upTo {
			return &Moment{g.Name, c.Pos, c.Time}
		}
	}
	if latest == nil {
		return nil
	}
	return &Moment{g.Name, latest.Pos, latest.To}
}

// AtPos returns the number of the first change after which the position is at least pos, or 0 if
// there is none. It does not read the segments, so it may return a later change in the same
// segment.
func (g *Generation) AtPos(pos uint64) (change uint64) {
	for _, s := range g.Log {
		earliest := change == 0 || s.Last < change
		if s.Pos >= pos && earliest {
			change = s.Last
		}
	}
	for _, c := range g.Copies {
		earliest := change == 0 || c.Change < change
		if c.Pos == pos && earliest {
			change = c.Change
		}
	}
	return change
}

// EndsWith reports whether the segment that begins with change number first is at the end of g: no
// later segment or full copy was stored.
func (g *Generation) EndsWith(first uint64) bool {
	return !slices.ContainsFunc(g.Log, func(s Segment) bool { return s.First > first }) &&
		!slices.ContainsFunc(g.Copies, func(c FullCopy) bool { return c.Change >= first })
}
