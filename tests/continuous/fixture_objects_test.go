package continuous_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
	"github.com/liap-tui/savepoint/internal/test/fakestore"
)

// expandSegment returns the uncompressed changes of a segment. Other objects are returned
// unchanged.
func expandSegment(object []byte) []byte {
	if _, changes, err := continuous.DecodeSegment(object); err == nil {
		return changes
	}
	return object
}

// newerStart returns a start object in a format that no release has written.
func newerStart([]byte) []byte {
	b, _ := continuous.EncodeObject(&continuous.StartHeader{Object: continuous.ObjectPrefix + "start 999"}, nil) // The header is short and valid.
	return b
}

// resegment rewrites the logs in a bucket with the given number of changes in each segment. It
// makes no metered requests.
func resegment(t testing.TB, b *fakestore.Bucket, size int) {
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

// putSegment stores consecutive changes as a segment of g.
func putSegment(t testing.TB, to backup.Target, g *continuous.Generation, changes ...engine.Change) {
	h := continuous.LogHeader{First: changes[0].Number, From: changes[0].Time}
	body := make([]byte, continuous.HeaderRoom)
	for _, c := range changes {
		if c.Time.Before(h.From) {
			h.From = c.Time
		}
		h.Last, h.LSN, h.Pos, h.To = c.Number, c.LSN, c.Pos, c.Time
		body = continuous.AppendChange(body, &c, c.Time)
	}
	object, err := continuous.EncodeSegment(&h, body, continuous.CodecDeflate)
	require.NoError(t, err)
	s := continuous.Segment{First: h.First, Last: h.Last, Pos: h.Pos, From: h.From, To: h.To}
	require.NoError(t, to.Put(t.Context(), g.Object(s.Name()), object))
}
