package codec_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/liap-tui/savepoint/internal/codec"
)

// counting changes itself when it is encoded.
type counting struct{ N int }

func (c *counting) MarshalText() ([]byte, error) { c.N++; return []byte("x"), nil }
func (c *counting) UnmarshalText([]byte) error   { return nil }

// Encoding does not modify a value in an interface, even if a pointer method changes its receiver.
func TestOwn_InterfacesKeepTheirValue(t *testing.T) {
	var v any = counting{1}
	_, err := codec.Marshal(v)
	require.NoError(t, err)
	assert.Equal(t, counting{1}, v)
}

// lazy writes two elements and reads one of them.
type lazy struct{ N int }

func (l lazy) EncodeMsgpack(e *msgpack.Encoder) error { return e.Encode([]int{l.N, 5}) }
func (l *lazy) DecodeMsgpack(d *msgpack.Decoder) (err error) {
	if _, err = d.DecodeArrayLen(); err == nil {
		l.N, err = d.DecodeInt()
	}
	return err
}

// A method that decodes only part of its value causes an error at its field, and does not affect
// the next field.
func TestOwn_ReadsItsWholeValue(t *testing.T) {
	type holder struct {
		L lazy
		N int
	}
	b, err := codec.Marshal(holder{lazy{1}, 2})
	require.NoError(t, err)
	var shape *codec.ShapeError
	require.ErrorAs(t, codec.Unmarshal(b, new(holder)), &shape)
	assert.Equal(t, "L", shape.Path)
	assert.Contains(t, shape.Why, "2 of 3 bytes were read")
}

// mapped decodes a map, regardless of what is stored.
type mapped struct{ M map[string]any }

func (m mapped) EncodeMsgpack(e *msgpack.Encoder) error { return e.Encode(m.M) }
func (m *mapped) DecodeMsgpack(d *msgpack.Decoder) (err error) {
	m.M, err = d.DecodeMap()
	return err
}

// The msgpack library mistakes the body of a time for a map if it looks like one, such as an empty
// map. Unmarshal must fail instead.
func TestOwn_TimeIsNoMap(t *testing.T) {
	for _, first := range []int64{0x80, 0xc0, 0xdf} {
		b, err := codec.Marshal(map[string]any{"F": time.Unix(first<<24|0xffffff, 0)})
		require.NoError(t, err)
		err = codec.Unmarshal(b, new(struct{ F mapped }))
		require.ErrorContains(t, err, "map length", "%x", first)
	}
}

// odd encodes a map that is not valid in a document.
type odd struct{ N int }

func (odd) EncodeMsgpack(e *msgpack.Encoder) error  { return e.Encode(map[bool]int{true: 1}) }
func (*odd) DecodeMsgpack(d *msgpack.Decoder) error { return d.Skip() }

func TestOwn_KeysInATypeWithAny(t *testing.T) {
	_, err := codec.Marshal(struct{ O odd }{})
	require.NoError(t, err)
	_, err = codec.Marshal(struct {
		O odd
		A any
	}{})
	require.ErrorContains(t, err, "a map in an any")
}
