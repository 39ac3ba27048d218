package record

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestSecret encrypts an event, a snapshot and a head. A reader that is unaware of the encryption
// rejects them as newer. They decrypt only with the same secret, machine and seq, and changing a
// byte never yields different contents. The phase in the head stays readable.
func TestSecret(t *testing.T) {
	const owner = "\x04gameg-1"
	s, err := ParseSecret(NewSecret([4]byte{}))
	require.NoError(t, err)
	other, err := ParseSecret(NewSecret([4]byte{}))
	require.NoError(t, err)
	_, err = ParseSecret([]byte("short"))
	require.Error(t, err)
	env := Envelope{Time: 7, Name: "played", Actor: "ann", Salt: []byte("0123456789abcdef"), Payload: []byte{0x80}}
	snap := Snapshot{Kind: "game", ID: "g-1", Seq: 3, Pinned: true, State: []byte("a state")}
	head := Head{Phase: "turn", Deleted: true, Version: 300, Updated: 9}
	event, snapshot, h := env.Append(nil), snap.Append(nil, owner), head.Append(nil, owner)

	require.NoError(t, new(Envelope).Parse(event, nil), "the salt is skipped")
	sealed := s.SealEvent(owner, 3, event)
	require.ErrorIs(t, new(Envelope).Parse(sealed, nil), ErrNewer)
	_, ok := PeekTerms(sealed)
	assert.False(t, ok)
	sealedSnapshot, sealedHead := s.SealSnapshot(owner, snapshot), s.SealHead(owner, h)
	require.ErrorIs(t, new(Snapshot).Parse(sealedSnapshot, owner), ErrNewer)
	assert.True(t, Pinned(sealedSnapshot))
	require.ErrorIs(t, new(Head).Parse(sealedHead, owner), ErrNewer)
	phase, deleted, ok := PeekPhase(sealedHead)
	assert.Equal(t, []any{"turn", true, true}, []any{string(phase), deleted, ok})

	type open = func(s *Secret, owner string, b []byte) ([]byte, error)
	for _, v := range []struct {
		plain, sealed []byte
		open          open
	}{
		{event, sealed, func(s *Secret, owner string, b []byte) ([]byte, error) { return s.OpenEvent(owner, 3, b) }},
		{snapshot, sealedSnapshot, func(s *Secret, owner string, b []byte) ([]byte, error) { return s.OpenSnapshot(owner, b) }},
		{h, sealedHead, func(s *Secret, owner string, b []byte) ([]byte, error) { return s.OpenHead(owner, b) }},
	} {
		assert.False(t, bytes.Contains(v.sealed, v.plain[:8]))
		b, err := v.open(s, owner, v.sealed)
		require.NoError(t, err)
		require.Equal(t, v.plain, b)
		_, err = v.open(other, owner, v.sealed)
		require.ErrorIs(t, err, ErrOtherSecret)
		_, err = v.open(s, owner+"2", v.sealed)
		require.Error(t, err)
		for i := range v.sealed {
			bad := bytes.Clone(v.sealed)
			bad[i] ^= 1
			b, err := v.open(s, owner, bad)
			require.True(t, err != nil || bytes.Equal(b, v.plain), "byte %d", i)
			_, err = v.open(s, owner, v.sealed[:i])
			require.Error(t, err)
		}
	}
	_, err = s.OpenEvent(owner, 4, sealed)
	require.Error(t, err, "an event at another place")
}
