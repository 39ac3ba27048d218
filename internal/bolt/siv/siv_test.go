package siv

import (
	"bytes"
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestCipher_Vector is the first example of RFC 5297.
func TestCipher_Vector(t *testing.T) {
	text := func(s string) []byte {
		b, err := hex.DecodeString(s)
		require.NoError(t, err)
		return b
	}
	c, err := New(text("fffefdfcfbfaf9f8f7f6f5f4f3f2f1f0f0f1f2f3f4f5f6f7f8f9fafbfcfdfeff"))
	require.NoError(t, err)
	additional := text("101112131415161718191a1b1c1d1e1f2021222324252627")
	plain := text("112233445566778899aabbccddee")
	sealed := c.Seal(nil, plain, additional)
	assert.Equal(t, "85632d07c6e8f37f950acd320a2ecc9340c02b9690c4dc04daef7f6afe5c", hex.EncodeToString(sealed))
	got, err := c.Open(nil, sealed, additional)
	require.NoError(t, err)
	assert.Equal(t, plain, got)
}

func TestCipher_EachLength(t *testing.T) {
	c, err := New(bytes.Repeat([]byte{7}, KeyLen))
	require.NoError(t, err)
	for n := range 70 {
		text := bytes.Repeat([]byte("x"), n)
		sealed := c.Seal([]byte("before"), text, []byte("kind"))[6:]
		require.Len(t, sealed, n+Overhead)
		got, err := c.Open(nil, sealed, []byte("kind"))
		require.NoError(t, err)
		require.True(t, bytes.Equal(text, got))
		_, err = c.Open(nil, sealed, []byte("other"))
		require.Error(t, err)
		for i := range sealed {
			sealed[i] ^= 1
			_, err = c.Open(nil, sealed, []byte("kind"))
			require.Error(t, err)
			sealed[i] ^= 1
		}
	}
	_, err = c.Open(nil, nil, nil)
	require.Error(t, err)
	_, err = New(make([]byte, 7))
	require.Error(t, err)
}
