package backup

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/engine"
	"github.com/liap-tui/savepoint/internal/remote/continuous"
)

func TestSegment_Formats(t *testing.T) {
	p := packedOf(1, 2, 3)
	p.add(&engine.Change{Number: 4, LSN: 14, Pos: 104, Time: continuous.LastTime, Bytes: bytes.Repeat([]byte("move"), 1000)})
	changes := p.body[continuous.HeaderRoom:]
	first, err := continuous.EncodeObject(struct {
		Object string `json:"object"`
		continuous.LogHeader
	}{continuous.ObjectPrefix + "log 1", p.header}, changes)
	require.NoError(t, err)
	objects := [][]byte{first}
	for _, codec := range []byte{continuous.CodecDeflate, continuous.CodecSnappy} {
		require.NoError(t, p.encodeWith(codec))
		assert.Less(t, len(p.object), len(changes)/4)
		_, err := continuous.DecodeObject(p.object, "log", new(continuous.LogHeader))
		assert.ErrorIs(t, err, engine.ErrNewer, "for a reader of format 1")
		objects = append(objects, p.object)
	}
	for _, object := range objects {
		h, got, err := continuous.DecodeSegment(object)
		require.NoError(t, err)
		assert.Equal(t, p.header, h)
		assert.Equal(t, changes, got)
		for i := range len(object) - 1 { // The final newline is not checked.
			_, _, err := continuous.DecodeSegment(object[:i])
			require.ErrorIs(t, err, continuous.ErrIncomplete)
			flipped := bytes.Clone(object)
			flipped[i] ^= 1
			_, _, err = continuous.DecodeSegment(flipped)
			require.ErrorIs(t, err, engine.ErrCorrupt)
		}
	}
}

// TestSegment_Invalid decodes objects that have a correct checksum and an invalid body.
func TestSegment_Invalid(t *testing.T) {
	for name, body := range map[string][]byte{
		"empty":         nil,
		"unknown codec": []byte("x"),
		"not deflate":   []byte("d\xff"),
		"not snappy":    []byte("s\x05\xff"),
		"no head":       []byte("s\x00"),
		"too long":      binary.AppendUvarint([]byte("s"), 1<<31),
	} {
		object, err := continuous.EncodeObject(map[string]string{"object": continuous.CompressedLog}, body)
		require.NoError(t, err)
		_, _, err = continuous.DecodeSegment(object)
		assert.ErrorIs(t, err, engine.ErrCorrupt, name)
	}
	object, err := continuous.EncodeObject(map[string]string{"object": continuous.ObjectPrefix + "log 3"}, nil)
	require.NoError(t, err)
	_, _, err = continuous.DecodeSegment(object)
	assert.ErrorIs(t, err, engine.ErrNewer)
}
