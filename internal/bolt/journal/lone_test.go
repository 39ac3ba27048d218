package journal

import (
	"hash/crc32"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestSeedBefore(t *testing.T) {
	for _, seed := range []uint32{0, 1, 0xffffffff, 0xdeadbeef} {
		b := []byte("forty-four bytes of a header, more or less..")
		assert.Equal(t, seed, seedBefore(crc32.Update(seed, castagnoli, b), b))
	}
}

func TestLone(t *testing.T) {
	r := ring{Head: Head{Format: formatRing, Segment: 1 << 16, Segments: 4}, seed: 0x12345678, lap: 3}
	for _, n := range []int{1, firstPayload, firstPayload + 1, 20_000} {
		payload := make([]byte, n)
		for i := range payload {
			payload[i] = byte(i * 7)
		}
		var g Group
		g.Write(payload)
		b := g.padded()
		r.seal(b[:unpaddedLen(n)], 17, 8*Align)
		bytes := func(n int64) []byte {
			if n > int64(len(b)) {
				return nil
			}
			return b[:n]
		}
		rec, span, ok := Lone(bytes, nil)
		require.True(t, ok, "%d bytes", n)
		assert.EqualValues(t, 17, rec.LSN)
		assert.Equal(t, payload, rec.Payload)
		assert.Equal(t, Span(n), span)
		b[headerSize] ^= 1
		_, _, ok = Lone(bytes, nil)
		assert.False(t, ok, "damaged")
		b[headerSize] ^= 1
		if n > Align { // a block in it that looks like a record
			forged := append([]byte(nil), b...)
			inner := b[Align:]
			copy(inner[stampSize:], forged[stampSize:2*Align-stampSize])
			_, _, ok = Lone(func(n int64) []byte { return inner[:n] }, b)
			assert.False(t, ok, "it continues the record before it")
		}
		assert.True(t, IsBlock(b, nil))
	}
}
