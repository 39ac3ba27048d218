package backup

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
)

// TestReadAhead_Limits counts the requests while nothing is taken.
func TestReadAhead_Limits(t *testing.T) {
	for name, test := range map[string]struct{ bytes, least, most int }{
		"count": {1, continuous.AheadSegments, continuous.AheadSegments},
		"bytes": {4 << 20, 8, continuous.AheadBytes / (4 << 20)},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				bucket := &fakestore.Bucket{}
				g := &continuous.Generation{Name: continuous.GenerationName(1, 1)}
				s := putSegment(t, bucket, g, engine.Change{Number: 1, Time: continuous.FirstTime, Bytes: make([]byte, test.bytes)})
				plan := make([]continuous.PlacedSegment, 2*continuous.AheadSegments)
				for i := range plan {
					plan[i] = continuous.PlacedSegment{Generation: g, Segment: s}
				}
				bucket.Latency = time.Millisecond
				var a *continuous.ReadAhead
				used := bucket.During(func() {
					a = continuous.StartReadAhead(t.Context(), continuous.NewClient(bucket), plan)
					time.Sleep(time.Second)
				})
				defer a.Stop()
				assert.GreaterOrEqual(t, used.Get, test.least)
				assert.LessOrEqual(t, used.Get, test.most)
				used = bucket.During(func() {
					require.NoError(t, (<-a.Results).Err)
					time.Sleep(time.Second)
				})
				assert.Equal(t, 1, used.Get, "taking a segment makes room for the next")
			})
		})
	}
}

func TestDownload_RepeatedChunks(t *testing.T) {
	target := &fakestore.Bucket{}
	c := copierTo(target)
	var want []byte
	for _, b := range []byte{1, 2, 1, 0, 1, 2} {
		want = append(want, bytes.Repeat([]byte{b}, continuous.MinChunk)...)
	}
	want = append(want, 1)
	s, _, err := storeFile(t, c, want)
	require.NoError(t, err)

	d := newDownload(&continuous.CopyHeader{Bytes: int64(len(want)), Chunk: continuous.MinChunk}, s.chunks)
	to, err := os.Create(filepath.Join(t.TempDir(), "file"))
	require.NoError(t, err)
	defer to.Close()
	used := target.During(func() { require.NoError(t, d.writeTo(t.Context(), c.client, to)) })
	assert.Equal(t, 3, used.Get)
	got, err := os.ReadFile(to.Name())
	require.NoError(t, err)
	assert.Equal(t, want, got)
}

// TestFindEdits_Parallel looks for edits in the long log of a rolled-back file.
func TestFindEdits_Parallel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket := &fakestore.Bucket{}
		g := &continuous.Generation{Name: continuous.GenerationName(1, 1)}
		for n := range uint64(640) {
			change := engine.Change{Number: n + 1, Pos: 7, Time: continuous.FirstTime, Bytes: []byte{'v'}}
			if n == 639 {
				change.Bytes[0] = continuous.GroupChange
			}
			g.Log = append(g.Log, putSegment(t, bucket, g, change))
		}
		bucket.Latency = time.Millisecond
		began := time.Now()
		edited, err := g.HasEdits(t.Context(), continuous.NewClient(bucket), 7, continuous.UneditedHeader{})
		require.NoError(t, err)
		assert.True(t, edited)
		assert.LessOrEqual(t, time.Since(began), 22*time.Millisecond)
	})
}

// quietLog returns a finder for generations that continue each other and have the given number of
// one-change segments each.
func quietLog(generations, segments int) *finder {
	f := &finder{continuous.NewCatalog(nil, nil)}
	var eras []engine.Era
	var pos uint64
	for n := range uint64(generations) {
		g := &continuous.Generation{Name: continuous.GenerationName(n+1, n+1), Number: n + 1, Opening: n + 1, Started: true}
		eras = append(eras, engine.Era{ID: g.Opening, After: pos})
		f.Starts[g] = &continuous.StartHeader{Pos: pos, Eras: eras}
		if n == 0 {
			g.Copies = []continuous.FullCopy{{Change: 1, Pos: 1, Time: continuous.FirstTime}}
		} else {
			f.Starts[g].Follows = &continuous.Link{Generation: f.All[n-1].Name, Change: uint64(segments), First: 1}
		}
		for change := range uint64(segments) {
			pos++
			at := continuous.FirstTime.Add(time.Duration(pos) * time.Second)
			g.Log = append(g.Log, continuous.Segment{First: change + 1, Last: change + 1, Pos: pos, From: at, To: at})
		}
		f.All = append(f.All, g)
	}
	return f
}

// BenchmarkFind finds a point in time and plans its route in a backup of 200,000 segments.
func BenchmarkFind(b *testing.B) {
	for name, f := range map[string]*finder{"1generation": quietLog(1, 200_000), "500generations": quietLog(500, 400)} {
		for by, when := range map[string]Moment{"latest": {}, "position": {Pos: 150_001}, "time": {Time: continuous.FirstTime.Add(150_001 * time.Second)}} {
			b.Run(name+"/"+by, func(b *testing.B) {
				for b.Loop() {
					to, err := f.find(context.Background(), when)
					require.NoError(b, err)
					f.latestOfTimeline(to)
					l := routeReader{way: &f.routes(to)[0]}
					require.Len(b, l.plan(0, 2), int(to.pos-1))
				}
			})
		}
	}
}
