package format

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/encryption"
)

// secrets are keys by id; the current one is the last.
type secrets []encryption.Key

func (s secrets) Current() (encryption.Key, error) { return s[len(s)-1], nil }

func (s secrets) Key(id uint32) (encryption.Key, error) {
	for _, k := range s {
		if k.ID() == id {
			return k, nil
		}
	}
	return encryption.Key{}, errors.New("gone")
}

func secretOf(t testing.TB, id uint32, of byte) encryption.Key {
	t.Helper()
	k, err := encryption.NewKey(id, bytes.Repeat([]byte{of}, encryption.SecretLen))
	require.NoError(t, err)
	return k
}

func keyringOf(t testing.TB, keys ...encryption.Key) *Keyring {
	t.Helper()
	k := NewKeyring(secrets(keys))
	current, err := k.Current()
	require.NoError(t, err)
	k.Use(current)
	return k
}

// sealedValues returns the values of a payload, encrypted and split into pieces.
func sealedValues(s *Sealer, h Header, payload []byte) (values [][]byte) {
	encoded, codec, _ := Encode(nil, payload)
	h.Codec, h.Raw = codec, uint32(len(payload))
	sealed := s.Seal(&h, encoded, nil)
	c := Cut(h, sealed)
	for {
		v, _, ok := c.Next(nil)
		if !ok {
			return values
		}
		values = append(values, v)
	}
}

func joined(k *Keyring, values [][]byte) ([]byte, error) {
	j := Joiner{Keys: k}
	for i, v := range values {
		if err := j.Add(uint32(i), v, testLimit); err != nil {
			return nil, err
		}
	}
	h, payload, err := j.Whole()
	if err != nil {
		return nil, err
	}
	if h.Flags != 0 {
		return nil, fmt.Errorf("flags %x are left", h.Flags)
	}
	payload, _, err = Decode(nil, h.Codec, payload, h.Raw)
	return payload, err
}

func TestKeyring_RoundTrip(t *testing.T) {
	keys := keyringOf(t, secretOf(t, 1, 1), secretOf(t, 5, 2))
	s := keys.Sealer()
	h := Header{Type: TypeBlock, Kind: 1, Number: 2, Seq: 3, Schema: 4}
	for _, payload := range [][]byte{{}, []byte("x"), bytes.Repeat([]byte("the same "), 100), noise(1900), noise(20_000)} {
		values := sealedValues(s, h, payload)
		for range 2 { // decrypting changes nothing
			got, err := joined(keys, values)
			require.NoError(t, err)
			require.Equal(t, payload, append([]byte{}, got...))
		}
		for i, v := range values {
			id, ok := KeyID(v)
			require.Equal(t, i == 0, ok)
			require.True(t, !ok || id == 5)
		}
		_, err := joined(nil, values)
		require.ErrorIs(t, err, ErrKey)
		_, err = joined(keyringOf(t, secretOf(t, 1, 1)), values)
		require.ErrorIs(t, err, ErrKey, "its source does not have the key")
		_, err = joined(keyringOf(t, secretOf(t, 5, 3)), values)
		require.Error(t, err, "another secret with the same id")
		if len(values) == 1 {
			_, _, err = ParseValue(values[0], testLimit)
			require.ErrorIs(t, err, ErrKey, "a reader that does not decrypt gets no payload")
		}
	}
}

// TestKeyring_Bound changes each byte of an encrypted value and corrects its checksum, as an
// attacker without the key would. Only the fields that describe how the payload is split and
// checksummed are not authenticated.
func TestKeyring_Bound(t *testing.T) {
	keys := keyringOf(t, secretOf(t, 1, 1))
	v := sealedValues(keys.Sealer(), Header{Type: TypeBlock, Kind: 1, Number: 2, Seq: 3, Schema: 4}, []byte("payload"))[0]
	for i := range v {
		if i >= HeaderLen-4 && i < HeaderLen { // the checksum itself
			continue
		}
		bad := bytes.Clone(v)
		bad[i] ^= 1
		_, err := joined(keys, [][]byte{bad})
		require.Error(t, err, "byte %d", i)
		_, err = joined(keys, [][]byte{reseal(bad)})
		require.Error(t, err, "byte %d, with the right checksum", i)
	}
}

// TestSealer_Nonces: no two values have the same nonce, whichever sealers have encrypted them.
func TestSealer_Nonces(t *testing.T) {
	keys := keyringOf(t, secretOf(t, 1, 1))
	seen := map[string]bool{}
	for i := range 100 {
		s := keys.Sealer()
		if i == 0 {
			binary.BigEndian.PutUint64(s.nonce[16:], ^uint64(0)-3) // so that more than the last byte counts
		}
		for range 300 {
			var h Header
			seen[string(s.Seal(&h, nil, nil)[keyIDLen:sealedHeadLen])] = true
		}
	}
	assert.Len(t, seen, 100*300)
}

func TestKeyring_Groups(t *testing.T) {
	keys := keyringOf(t, secretOf(t, 1, 1))
	group := append([]byte{stepShape}, bytes.Repeat([]byte("the same "), 100)...)
	for _, fill := range []func([]byte) []byte{
		func(dst []byte) []byte { return append(dst, group...) },
		func(dst []byte) []byte { return PackGroup(dst, group) },
	} {
		sealed := keys.Sealer().AppendGroup(nil, fill)
		assert.NotContains(t, string(sealed), "same")
		got, err := keys.UnpackGroup(sealed, testLimit)
		require.NoError(t, err)
		require.Equal(t, group, got)
		for _, k := range []*Keyring{nil, keyringOf(t, secretOf(t, 2, 1))} {
			_, err = k.UnpackGroup(sealed, testLimit)
			require.ErrorIs(t, err, ErrKey)
		}
		_, err = UnpackGroup(sealed, testLimit)
		require.ErrorIs(t, err, ErrKey)
		sealed[len(sealed)/2] ^= 1
		_, err = keys.UnpackGroup(sealed, testLimit)
		require.Error(t, err)
		got, err = keys.UnpackGroup((*Sealer)(nil).AppendGroup(nil, fill), testLimit)
		require.NoError(t, err)
		require.Equal(t, group, got)
	}
}

// badKeys is a source that breaks its contract.
type badKeys struct{}

func (badKeys) Current() (encryption.Key, error)      { return encryption.Key{}, nil }
func (badKeys) Key(id uint32) (encryption.Key, error) { panic(fmt.Sprint("no ", id)) }

func TestKeyring_BadSource(t *testing.T) {
	k := NewKeyring(badKeys{})
	_, err := k.Current()
	require.ErrorIs(t, err, ErrKey)
	_, err = k.Key(3)
	require.ErrorIs(t, err, ErrKey)
	require.ErrorContains(t, err, "no 3")
	_, err = NewKeyring(secrets{secretOf(t, 2, 2)}).Key(1)
	require.ErrorIs(t, err, ErrKey)
	assert.Nil(t, NewKeyring(nil))
	assert.Zero(t, NewKeyring(nil).Used())
}
