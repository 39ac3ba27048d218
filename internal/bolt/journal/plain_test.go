package journal

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"testing"

	"github.com/stretchr/testify/require"
)

// sealPlain makes a record of ring format 1.
func sealPlain(r *ring, b []byte, lsn uint64, at int64) {
	seed := r.seedAt(at)
	binary.BigEndian.PutUint32(b[0:], recordMagic)
	binary.BigEndian.PutUint32(b[4:], uint32(len(b)-plainHeaderSize))
	binary.BigEndian.PutUint64(b[8:], lsn)
	binary.BigEndian.PutUint32(b[16:], crc32.Update(crc32.Update(seed, castagnoli, b[:16]), castagnoli, b[plainHeaderSize:]))
	binary.BigEndian.PutUint32(b[20:], crc32.Update(seed, castagnoli, b[:20]))
}

// TestPlain checks that a ring in the older format can be read, that its end and any corruption are
// detected, and that it is never written to.
func TestPlain(t *testing.T) {
	id := ID{7}
	salt := NewSalt()
	r := Range{Length: 20 * Align}
	h, err := NewHead(r, 8*Align, id)
	require.NoError(t, err)
	h.Format = formatPlain
	img := make([]byte, r.Length)
	copy(img, h.Append(nil))
	rg := ring{Head: h, base: h.Start, seed: seed(salt.Own)}
	var want [][]byte
	at := int64(0)
	for lsn, n := range []int{5, Align - plainHeaderSize, Align, 3*Align + 17} {
		b := img[rg.base+at:][:plainHeaderSize+n]
		copy(b[plainHeaderSize:], bytes.Repeat([]byte{byte(lsn + 1)}, n))
		want = append(want, bytes.Clone(b[plainHeaderSize:]))
		sealPlain(&rg, b, uint64(lsn+1), at)
		at += rg.span(n)
	}
	s, err := Scan(bytes.NewReader(img), r, id, salt, 0)
	require.NoError(t, err)
	require.Equal(t, len(want), s.Len())
	for i, rec := range s.Records() {
		require.True(t, bytes.Equal(want[i], rec.Payload), "record %d", i+1)
	}
	_, err = Open(&disk{t: t, cache: img}, r, id, NewSalt(), 4)
	require.ErrorIs(t, err, ErrMisaligned)
	img[rg.base+Align+100] ^= 1
	_, err = Scan(bytes.NewReader(img), r, id, salt, 0)
	require.ErrorIs(t, err, ErrCorrupt)
}
