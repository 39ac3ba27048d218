package encryption_test

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/encryption"
	"github.com/liap-tui/savepoint/internal/storage/xaes"
)

// TestKey_Cipher compares with the test vectors of the specification.
func TestKey_Cipher(t *testing.T) {
	nonce := []byte("ABCDEFGHIJKLMNOPQRSTUVWX")
	for secret, want := range map[byte][2]string{
		1: {"", "ce546ef63c9cc60765923609b33a9a1974e96e52daf2fcf7075e2271"},
		3: {"c2sp.org/XAES-256-GCM", "986ec1832593df5443a179437fd083bf3fdb41abd740a21f71eb769d"},
	} {
		k, err := encryption.NewKey(7, bytes.Repeat([]byte{secret}, encryption.SecretLen))
		require.NoError(t, err)
		aead := xaes.Of(k).Cipher([xaes.PrefixLen]byte(nonce))
		assert.Equal(t, want[1], hex.EncodeToString(aead.Seal(nil, nonce[xaes.PrefixLen:], []byte("XAES-256-GCM"), []byte(want[0]))))
	}
}

func TestKey_New(t *testing.T) {
	_, err := encryption.NewKey(0, make([]byte, encryption.SecretLen))
	require.ErrorIs(t, err, encryption.ErrKey)
	_, err = encryption.NewKey(1, make([]byte, 16))
	require.ErrorIs(t, err, encryption.ErrKey)
	one, err := encryption.NewKey(1, make([]byte, encryption.SecretLen))
	require.NoError(t, err)
	other, err := encryption.NewKey(1, bytes.Repeat([]byte{1}, encryption.SecretLen))
	require.NoError(t, err)
	assert.Equal(t, xaes.Of(one).Check(), xaes.Of(one).Check())
	assert.NotEqual(t, xaes.Of(one).Check(), xaes.Of(other).Check())
	assert.Zero(t, encryption.Key{}.ID())
}

// TestKey_IsNotShown formats a key in every way that a log or an error might, and checks that the
// secret never appears.
func TestKey_IsNotShown(t *testing.T) {
	random := []byte("0123456789abcdefghijklmnopqrstuv")
	k, err := encryption.NewKey(9, random)
	require.NoError(t, err)
	var log bytes.Buffer
	slog.New(slog.NewTextHandler(&log, nil)).Info("with", "key", k, "in", struct{ K encryption.Key }{k})
	text, err := json.Marshal([]any{k})
	require.NoError(t, err)
	out := fmt.Sprintf("%v %+v %#v %s %x %v %+v %s %s", k, k, k, k, k, struct{ k encryption.Key }{k}, &k, text, log.String())
	for _, part := range []string{"0123", "30313233", "48 49 50", hex.EncodeToString(random[8:16])} {
		assert.NotContains(t, out, part)
	}
	assert.Contains(t, out, "key 9")
}
