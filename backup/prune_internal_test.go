package backup

import (
	"crypto/sha256"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// putRandomBackup stores a random backup in a target. Its generations may or may not continue each
// other, and have full copies and clock jumps.
func putRandomBackup(t *testing.T, c *continuous.Client, rng *rand.Rand) {
	ctx := t.Context()
	put := func(name string, header any, body []byte) {
		object, err := continuous.EncodeObject(header, body)
		require.NoError(t, err)
		require.NoError(t, c.Put(ctx, name, object))
	}
	now := time.Date(2026, 12, 21, 12, 0, 0, 0, time.UTC)
	var before *continuous.Generation
	last := uint64(0)
	for number := range uint64(1 + rng.IntN(6)) {
		g := &continuous.Generation{Number: number + 1, Opening: rng.Uint64()}
		g.Name = continuous.GenerationName(g.Number, g.Opening)
		s := continuous.StartHeader{Object: continuous.ObjectPrefix + "start" + continuous.Format1, Store: "x", Opening: g.Opening}
		if before != nil && rng.IntN(3) > 0 {
			s.Follows = &continuous.Link{Generation: before.Name, Change: last, First: 1}
		}
		put(g.Object(continuous.StartName), &s, nil)
		last = 0
		for range rng.IntN(12) {
			now = now.Add(time.Hour)
			if rng.IntN(20) == 0 {
				now = now.Add(time.Duration(rng.IntN(7)-3) * 3000 * time.Hour)
			}
			var p packed
			for n := last + 1; n <= last+2; n++ {
				p.add(&engine.Change{Number: n, Time: now, Pos: n, Bytes: []byte("x")})
			}
			require.NoError(t, p.encode())
			require.NoError(t, c.Put(ctx, g.Object(p.Name()), p.object))
			last += 2
			if rng.IntN(3) == 0 {
				h := continuous.CopyHeader{Object: continuous.ObjectPrefix + "copy" + continuous.Format1, Change: last, Pos: last, Time: now, Bytes: 2 * continuous.MinChunk, Chunk: continuous.MinChunk}
				var chunks [][sha256.Size]byte
				for range 2 {
					b := make([]byte, continuous.MinChunk)
					b[0] = byte(rng.IntN(50))
					chunks = append(chunks, sha256.Sum256(b))
					require.NoError(t, c.Put(ctx, continuous.ChunkName(chunks[len(chunks)-1]), b))
				}
				at := continuous.FullCopy{Change: h.Change, Pos: h.Pos, Time: h.Time}
				put(g.Object(at.Name()), &h, continuous.AppendHashes(nil, chunks))
			}
		}
		before = g
	}
}

// reachable returns the points in time that can be restored, each with the full copies that it can
// be restored from.
func reachable(t *testing.T, c *continuous.Client) map[string][]string {
	ctx := t.Context()
	f, err := newFinder(ctx, c)
	require.NoError(t, err)
	found := map[string][]string{}
	for _, g := range f.All {
		for change := uint64(1); change <= g.Last(); change++ {
			for _, r := range f.routes(destination{g: g, change: change}) {
				whole := true
				for _, part := range r.log {
					for n := part.first; n <= part.last; n++ {
						_, err := part.g.ReadFrom(ctx, c, n)
						whole = whole && err == nil
					}
				}
				h, chunks, err := r.g.ReadCopy(ctx, c, &r.copy)
				require.NoError(t, err)
				for i := range chunks {
					_, err := continuous.ReadChunk(ctx, c, chunks[i], h.Length(i))
					require.NoError(t, err)
				}
				if whole {
					moment := fmt.Sprint(g.Name, " ", change)
					found[moment] = append(found[moment], r.g.Object(r.copy.Name()))
				}
			}
		}
	}
	return found
}

// TestPrune_Random prunes random backups. Every state that a remaining full copy could restore must
// still be restorable, the latest copies must remain, and no object may be left that no copy needs.
func TestPrune_Random(t *testing.T) {
	t.Parallel()
	for seed := range long.Seeds(t, long.N(t, long.Pick(4, 20), 1000)) {
		rng := rand.New(rand.NewPCG(seed, 0))
		c := continuous.NewClient(&fakestore.Memory{})
		putRandomBackup(t, c, rng)
		before := reachable(t, c)
		all, err := continuous.ListGenerations(t.Context(), c)
		require.NoError(t, err)
		var copies []string
		times := map[string]time.Time{}
		for _, g := range all {
			for _, at := range g.Copies {
				copies = append(copies, g.Object(at.Name()))
				times[g.Object(at.Name())] = at.Time
			}
		}
		keep := 1 + rng.IntN(4)
		most := rng.IntN(3)
		keepFor := time.Duration(rng.IntN(100)) * time.Hour
		p, err := prune(t.Context(), c, keep, keepFor, most)
		require.NoError(t, err)
		assert.False(t, p.Busy)
		if most > 0 {
			assert.LessOrEqual(t, p.Copies, most)
		}
		names, err := c.List(t.Context(), continuous.GenerationsIn)
		require.NoError(t, err)
		stays := map[string]bool{}
		for _, name := range names {
			stays[name] = true
		}
		for _, name := range copies[max(0, len(copies)-keep):] {
			assert.True(t, stays[name], "seed %d: %s is one of the latest %d", seed, name, keep)
		}
		after := reachable(t, c)
		for moment, from := range before {
			for _, name := range from {
				if stays[name] {
					assert.Contains(t, after[moment], name, "seed %d: %s", seed, moment)
				}
				if times[copies[len(copies)-1]].Sub(times[name]).Abs() <= keepFor {
					assert.NotEmpty(t, after[moment], "seed %d: %s is not old enough to be removed", seed, moment)
				}
			}
		}
		for most == 0 {
			left, err := continuous.ListGenerations(t.Context(), c)
			require.NoError(t, err)
			again, err := prune(t.Context(), c, keep, keepFor, 0)
			require.NoError(t, err)
			if len(left) == len(all) { // removing a generation may change the histories, which may then keep fewer copies
				assert.Zero(t, again, "seed %d: a pass that removes no generation removes everything", seed)
				break
			}
			all = left
		}
	}
}

// TestPrune_Thinning checks that thinning keeps about one copy a day, also if they are irregular.
func TestPrune_Thinning(t *testing.T) {
	for _, test := range []struct{ hours, want []int }{
		{[]int{0, 1, 2, 23, 24, 25, 48, 100}, []int{0, 24, 48, 100}},
		{[]int{0, 12, 24, 36, 48, 100}, []int{0, 24, 48, 100}},
		{[]int{0, 22, 23, 47, 48, 72, 100}, []int{0, 23, 47, 72, 100}},
	} {
		at := func(hour int) time.Time { return continuous.FirstTime.Add(time.Duration(hour) * time.Hour) }
		g := continuous.Generation{Name: continuous.GenerationName(1, 1)}
		log := continuous.Segment{First: 1, Last: 101, Pos: 101, From: at(0), To: at(100)}
		target := &fakestore.Memory{Objects: map[string][]byte{g.Object(log.Name()): nil}}
		for _, hour := range test.hours {
			c := continuous.FullCopy{Change: uint64(hour + 1), Pos: uint64(hour + 1), Time: at(hour)}
			target.Objects[g.Object(c.Name())] = nil
		}
		f, err := newFinder(t.Context(), continuous.NewClient(target))
		require.NoError(t, err)
		p := pruner{finder: f, keep: 1, keepFor: 1000 * time.Hour}
		require.NoError(t, p.removeCopies(t.Context()))
		var left []int
		for _, c := range f.All[0].Copies {
			left = append(left, int(c.Change-1))
		}
		assert.Equal(t, test.want, left)
	}
}

// TestPrune_Busy checks that unreferenced chunks are kept while a full copy is in progress. Chunks
// left by a killed process are removed a day later.
func TestPrune_Busy(t *testing.T) {
	c := continuous.NewClient(Dir(t.TempDir()))
	chunk := make([]byte, continuous.MinChunk)
	name := continuous.ChunkName(sha256.Sum256(chunk))
	for age, stays := range map[time.Duration]bool{time.Hour: true, 25 * time.Hour: false} {
		require.NoError(t, c.Put(t.Context(), name, chunk))
		require.NoError(t, c.Put(t.Context(), busyName(1), []byte(time.Now().Add(-age).Format(time.RFC3339))))
		p, err := Prune(t.Context(), c.Target.(Target), 1, 0)
		require.NoError(t, err)
		assert.Equal(t, stays, p.Busy)
		there, err := continuous.ReadChunks(t.Context(), c)
		require.NoError(t, err)
		assert.Equal(t, stays, there[name])
	}
	_, err := Prune(t.Context(), c.Target.(Target), 0, 0)
	assert.ErrorContains(t, err, "at least one")
}

// TestPrune_Covered removes the segments that a joined one covers, but only if that one is intact,
// and nothing that is not a part of the backup.
func TestPrune_Covered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		target := &fakestore.Bucket{Latency: time.Second}
		c := continuous.NewClient(target)
		g := continuous.Generation{Name: continuous.GenerationName(1, 1)}
		put := func(first, last uint64) string {
			var p packed
			for n := first; n <= last; n++ {
				p.add(&engine.Change{Number: n, Time: continuous.FirstTime, Pos: n, Bytes: []byte("x")})
			}
			require.NoError(t, p.encode())
			require.NoError(t, c.Put(t.Context(), g.Object(p.Name()), p.object))
			return g.Object(p.Name())
		}
		stay := []string{"archive/games/00/a", "lease", "probe", put(1, 64), put(64, 65), put(66, 67), put(66, 66), put(67, 67), put(68, 68)}
		for _, name := range append(stay[:3:3], stay[5]) {
			require.NoError(t, c.Put(t.Context(), name, []byte("something else")))
		}
		for n := range uint64(64) {
			put(n+1, n+1)
		}
		began := time.Now()
		p, err := Prune(t.Context(), target, 1, 0)
		require.NoError(t, err)
		assert.Equal(t, Pruned{Segments: 64}, p)
		assert.ElementsMatch(t, stay, target.Names(""))
		assert.Less(t, time.Since(began), 32*target.Latency, "the deletes run in parallel")

		for n := range uint64(64) {
			put(n+69, n+69)
		}
		began = time.Now()
		found, err := Check(t.Context(), target)
		require.NoError(t, err)
		assert.Equal(t, 69, found.Segments)
		assert.Len(t, found.Problems, 1)
		assert.Less(t, time.Since(began), 32*target.Latency, "the reads run in parallel")
	})
}

// TestGapsAfter ignores the holes that an interrupted prune leaves before the first full copy.
func TestGapsAfter(t *testing.T) {
	log := []continuous.Segment{{First: 1, Last: 1}, {First: 3, Last: 4}, {First: 7, Last: 7}}
	uncopied, copied := &continuous.Generation{Log: log}, &continuous.Generation{Log: log, Copies: []continuous.FullCopy{{Change: 4}}}
	assert.Empty(t, gapsAfter(uncopied, math.MaxUint64))
	assert.Equal(t, gapsOf(copied)[1:], gapsAfter(copied, 4))
	assert.Len(t, gapsAfter(uncopied, 0), 2)
}

// TestCheck_InterruptedPrune removes each segment in turn, as a prune that is killed may do. Check
// and List must report a gap if, and only if, a prune would have kept the segment.
func TestCheck_InterruptedPrune(t *testing.T) {
	t.Parallel()
	// Each generation has the changes 1 to 5, in one segment each.
	generations := []struct {
		follows bool
		copy    uint64 // the last change in its full copy; 0 if it has none
		useless uint64 // the last change that a prune removes
	}{
		{useless: 5},
		{copy: 3, useless: 3},
		{copy: 3, useless: 3}, // as after a restart during an outage
		{follows: true, copy: 3},
		{follows: true},
		{useless: 5}, // killed before its first copy
		{follows: true, copy: 2, useless: 2},
		{}, // its first copy is still to come
	}
	ctx := t.Context()
	target := &fakestore.Memory{}
	put := func(name string, header any, body []byte) {
		object, err := continuous.EncodeObject(header, body)
		require.NoError(t, err)
		require.NoError(t, target.Put(ctx, name, object))
	}
	chunk := make([]byte, continuous.MinChunk)
	id := sha256.Sum256(chunk)
	require.NoError(t, target.Put(ctx, continuous.ChunkName(id), chunk))
	needed := map[string]bool{} // by the name of a segment
	var before string
	for i, spec := range generations {
		number := uint64(i + 1)
		g := continuous.Generation{Name: continuous.GenerationName(number, number)}
		s := continuous.StartHeader{Object: continuous.ObjectPrefix + "start" + continuous.Format1, Store: "x", Opening: number}
		if spec.follows {
			s.Follows = &continuous.Link{Generation: before, Change: 5, First: 1}
		}
		put(g.Object(continuous.StartName), &s, nil)
		for n := uint64(1); n <= 5; n++ {
			c := engine.Change{Number: n, Time: continuous.FirstTime, Pos: 5*number + n, Bytes: []byte("x")}
			var p packed
			p.add(&c)
			require.NoError(t, p.encode())
			require.NoError(t, target.Put(ctx, g.Object(p.Name()), p.object))
			if n > 1 && n < 5 { // A missing first or last segment leaves no gap.
				needed[g.Object(p.Name())] = n > spec.useless
			}
			if n == spec.copy {
				h := continuous.CopyHeader{Object: continuous.ObjectPrefix + "copy" + continuous.Format1, Change: n, Pos: c.Pos, Time: c.Time, Bytes: continuous.MinChunk, Chunk: continuous.MinChunk}
				at := continuous.FullCopy{Change: h.Change, Pos: h.Pos, Time: h.Time}
				put(g.Object(at.Name()), &h, continuous.AppendHashes(nil, [][sha256.Size]byte{id}))
			}
		}
		before = g.Name
	}
	pruned := target.Copied()
	_, err := Prune(ctx, pruned, len(generations), 0)
	require.NoError(t, err)

	for name, needed := range needed {
		want := 0
		if needed {
			want = 1
		}
		require.Equal(t, want, pruned.Count(name), "after a complete prune: %s", name)
		partial := target.Copied()
		require.NoError(t, partial.Delete(ctx, name))
		found, err := Check(ctx, partial)
		require.NoError(t, err)
		assert.Len(t, found.Problems, want, "Check without %s", name)
		all, err := List(ctx, partial)
		require.NoError(t, err)
		var gaps []Gap
		for _, g := range all {
			gaps = append(gaps, g.Gaps...)
		}
		assert.Len(t, gaps, want, "List without %s", name)
	}
}

// TestNames checks that names that do not have the form of an object's name are ignored.
func TestNames(t *testing.T) {
	g := continuous.Generation{Name: continuous.GenerationName(12, 5)}
	now := time.Date(2026, 12, 21, 5, 11, 47, 123456000, time.UTC)
	s := continuous.Segment{First: 1, Last: 64, Pos: 120, From: now, To: now.Add(time.Second)}
	f := continuous.FullCopy{Change: 64, Pos: 120, Time: now}
	g.Add(s.Name())
	g.Add(f.Name())
	assert.Equal(t, []continuous.Segment{s}, g.Log)
	assert.Equal(t, []continuous.FullCopy{f}, g.Copies)
	for _, name := range []string{s.Name(), f.Name()} {
		for i := range name {
			g.Add(name[:i])
			g.Add(name[:i] + "x" + name[i:])
			if name[i] != '0' {
				g.Add(strings.Replace(name, name[i:], "", 1))
			}
		}
	}
	assert.Len(t, g.Log, 1)
	assert.Len(t, g.Copies, 1)
	assert.Nil(t, continuous.ParseGeneration("12-5"))
	assert.Equal(t, uint64(12), continuous.ParseGeneration(g.Name).Number)
}
