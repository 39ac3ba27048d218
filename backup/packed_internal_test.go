package backup

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

func packedOf(numbers ...uint64) *packed {
	p := new(packed)
	for _, n := range numbers {
		p.add(&engine.Change{Number: n, LSN: 10 + n, Pos: 100 + n, Time: continuous.FirstTime.Add(time.Duration(n) * time.Second), Bytes: []byte{byte(n)}})
	}
	return p
}

// TestPacked checks that a segment's object contains the changes that were not skipped, and the
// changes of joined segments.
func TestPacked(t *testing.T) {
	p := packedOf(1, 2, 3, 4)
	require.NoError(t, p.skip(2))
	q := new(packed)
	q.join(p)
	q.join(packedOf(5, 6))
	for _, test := range []struct {
		p           *packed
		first, last uint64
	}{{p, 3, 4}, {q, 3, 6}} {
		require.NoError(t, test.p.encode())
		h, body, err := continuous.DecodeSegment(test.p.object)
		require.NoError(t, err)
		assert.Equal(t, []uint64{test.first, test.last, 10 + test.last, 100 + test.last}, []uint64{h.First, h.Last, h.LSN, h.Pos})
		for n := test.first; n <= test.last; n++ {
			var c engine.Change
			c, body, err = continuous.CutChange(body)
			require.NoError(t, err)
			assert.Equal(t, []byte{byte(n)}, c.Bytes)
		}
		assert.Empty(t, body)
	}
}

// TestReuse checks that the object, which a target may keep, survives the reuse of its segment's
// memory and of the compressor's.
func TestReuse(t *testing.T) {
	for _, codec := range []byte{continuous.CodecDeflate, continuous.CodecSnappy} {
		c := newService("x.db", Options{}, nil)
		p := packedOf(1)
		require.NoError(t, p.encodeWith(codec))
		want := slices.Clone(p.object)
		c.reuse(p)
		require.Len(t, c.spare, 1)
		c.Committed(engine.Change{Number: 2, Bytes: []byte("other")})
		require.Empty(t, c.spare)
		require.NoError(t, c.take(2).encodeWith(codec))
		assert.Equal(t, want, p.object)
	}
}
