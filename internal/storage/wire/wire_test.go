package wire_test

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/storage/wire"
)

// TestReader_Short truncates a value at each byte. Reads past that point return zero and set Bad.
func TestReader_Short(t *testing.T) {
	b := []byte{0xac, 2, 1, 0, 0, 0, 0, 0, 0, 0, 5, 3, 'a', 'b', 'c', 2, 1, 'x', 0}
	for n := range len(b) + 1 {
		r := wire.Reader{B: b[:n]}
		number, fixed, one, text, list := r.Uvarint(), r.Fixed64(), r.Byte(), r.String(), r.Strings()
		assert.Equal(t, n < len(b), r.Bad, n)
		if n < len(b) {
			assert.Nil(t, list)
			assert.Zero(t, r.Varint())
			continue
		}
		assert.EqualValues(t, 300, number)
		assert.EqualValues(t, uint64(1)<<56, fixed)
		assert.EqualValues(t, 5, one)
		assert.Equal(t, "abc", text)
		assert.Equal(t, []string{"x", ""}, list)
	}
	r := wire.Reader{B: []byte{0xff, 0xff, 0xff, 0xff, 0x0f, 9}} // a list that claims more than there is
	assert.Nil(t, r.Strings())
	assert.True(t, r.Bad)
}

// TestReader_Fields reads the fields 3 and 4 with readers that know the one, the other or none of
// them.
func TestReader_Fields(t *testing.T) {
	b := []byte{2, 3, 1, 'a', 4, 1, 'b'}
	for _, known := range []uint64{0, 3, 4} {
		r, got := wire.Reader{B: b}, ""
		err := r.Fields(func(number uint64, value []byte) bool {
			if number == known {
				got += string(value)
			}
			return number == known
		})
		assert.Equal(t, map[uint64]string{3: "a", 4: "b"}[known], got)
		if known == 4 {
			assert.NoError(t, err)
			assert.Empty(t, r.B)
		} else {
			assert.ErrorIs(t, err, engine.ErrNewer)
		}
	}
}
