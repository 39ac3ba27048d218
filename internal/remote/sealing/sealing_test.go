package sealing

import (
	"bytes"
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/archive"
	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/storage/record"
)

// secrets is a source of keys. The last one is the current one.
type secrets []uint32

func (s secrets) Current() (encryption.Key, error) { return s.Key(s[len(s)-1]) }

func (s secrets) Key(id uint32) (encryption.Key, error) {
	for _, have := range s {
		if have == id {
			return encryption.NewKey(id, bytes.Repeat([]byte{byte(id)}, encryption.SecretLen))
		}
	}
	return encryption.Key{}, errors.New("there is none")
}

func TestKeys_Snapshot(t *testing.T) {
	source := secrets{1}
	k, err := New(&source)
	require.NoError(t, err)
	machine := record.MachineKey("game", "g-1")
	text := []byte("a state")
	sealed := k.SealSnapshot(machine, text)
	assert.NotContains(t, string(sealed), "state")
	assert.NotEqual(t, sealed, k.SealSnapshot(machine, text), "each value has a nonce of its own")
	source = append(source, 2)
	require.NoError(t, k.Renew())
	later := k.SealSnapshot(machine, text)
	assert.Equal(t, byte(2), later[4])
	for _, b := range [][]byte{sealed, later, text} {
		have, err := k.OpenSnapshot(machine, b)
		require.NoError(t, err)
		assert.Equal(t, text, have)
	}
	for name, b := range map[string][]byte{"cut": sealed[:20], "empty": sealed[:headLen], "changed": append(bytes.Clone(sealed[:len(sealed)-1]), sealed[len(sealed)-1]^1)} {
		_, err = k.OpenSnapshot(machine, b)
		require.Error(t, err, name)
	}
	_, err = k.OpenSnapshot(record.MachineKey("game", "g-2"), sealed)
	require.Error(t, err, "it is another machine's")
	k, err = New(secrets{2})
	require.NoError(t, err)
	_, err = k.OpenSnapshot(machine, sealed)
	require.ErrorIs(t, err, encryption.ErrKey)
	k = nil
	require.Equal(t, text, k.SealSnapshot(machine, text))
	_, err = k.OpenSnapshot(machine, sealed)
	require.ErrorIs(t, err, encryption.ErrKey)
	_, err = New(secrets{0})
	require.ErrorIs(t, err, encryption.ErrKey)
}

func TestKeys_Segment(t *testing.T) {
	k, err := New(secrets{1})
	require.NoError(t, err)
	s := archive.Segment{Kind: "game", ID: "g", After: 1, To: 40, Digest: "d", Base: []byte("base")}
	for seq := uint64(2); seq <= 40; seq++ {
		s.Records = append(s.Records, archive.Record{Seq: seq, Pos: seq * 1000, Bytes: bytes.Repeat([]byte("an event "), 20)})
	}
	sealed := k.SealSegment(&s)
	assert.Empty(t, sealed.Records)
	assert.Less(t, len(sealed.Base), 1000, "it is compressed before it is encrypted")
	assert.Len(t, s.Records, 39, "the segment was lent")
	have := *sealed
	require.NoError(t, k.OpenSegment(&have))
	assert.Equal(t, s, have)
	require.NoError(t, k.OpenSegment(&have), "one that is not sealed")
	assert.Equal(t, s, have)
	have = *sealed
	have.ID = "h"
	require.Error(t, k.OpenSegment(&have))
	have = *sealed
	require.ErrorIs(t, (*Keys)(nil).OpenSegment(&have), encryption.ErrKey)
}
