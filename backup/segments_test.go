package backup

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

// putSegment stores consecutive changes as a segment of g, and returns it.
func putSegment(t testing.TB, to Target, g *continuous.Generation, changes ...engine.Change) continuous.Segment {
	var p packed
	for i := range changes {
		p.add(&changes[i])
	}
	require.NoError(t, p.encode())
	require.NoError(t, to.Put(t.Context(), g.Object(p.Name()), p.object))
	return p.Segment
}

// Resegment rewrites the logs in a bucket with the given number of changes in each segment. It
// makes no metered requests.
func Resegment(t testing.TB, b *Bucket, size int) {
	m := b.Copied()
	c := continuous.NewClient(m)
	all, err := continuous.ListGenerations(t.Context(), c)
	require.NoError(t, err)
	for _, g := range all {
		var log []engine.Change
		for _, s := range g.Log {
			_, changes, err := g.ReadSegment(t.Context(), c, &s)
			require.NoError(t, err)
			log = append(log, slices.DeleteFunc(changes, func(one engine.Change) bool {
				return len(log) > 0 && one.Number <= log[len(log)-1].Number
			})...)
			delete(m.Objects, g.Object(s.Name()))
		}
		for changes := range slices.Chunk(log, size) {
			putSegment(t, m, g, changes...)
		}
	}
	b.Lock()
	defer b.Unlock()
	b.Objects = m.Objects
}

// Newer returns a start object in a format that no release has written.
func Newer([]byte) []byte {
	b, _ := continuous.EncodeObject(&continuous.StartHeader{Object: continuous.ObjectPrefix + "start 999"}, nil) // The header is short and valid.
	return b
}
