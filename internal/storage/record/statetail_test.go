package record

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestStateTail(t *testing.T) {
	s := StateTail{Seq: 300, Version: 1 << 32, State: []byte{0x80}, Records: [][]byte{{1, 2, 3}, {}, {4}}}
	b := s.Append([]byte("x"))[1:]
	assert.True(t, IsStateTail(b))
	assert.False(t, IsStateTail(s.State))
	assert.False(t, IsStateTail(nil))
	var got StateTail
	require.NoError(t, got.Parse(b))
	assert.Equal(t, s, got)
	ends := 0
	for n := range b { // a prefix is valid only if it ends at a record boundary
		if got.Parse(b[:n]) == nil {
			ends++
		}
	}
	assert.Equal(t, len(s.Records), ends)
}

func FuzzStateTail(f *testing.F) {
	f.Add((&StateTail{Seq: 3, State: []byte("s"), Records: [][]byte{[]byte("r")}}).Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		var s StateTail
		if s.Parse(b) == nil {
			var again StateTail
			require.NoError(t, again.Parse(s.Append(nil)))
			assert.Equal(t, s, again)
		}
	})
}
