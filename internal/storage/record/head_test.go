package record

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestHeadToken(t *testing.T) {
	a, b, c := Digest{1, 15: 9}, Digest{2, 15: 8}, Digest{3}
	var mine, theirs HeadToken
	mine.Set(a, a)
	theirs.Set(a, a)
	assert.Equal(t, [16]byte(b), mine.After(b), "before the first write in place the digest is the token")

	mine.Set(mine.InPlace(a), a)
	assert.NotEqual(t, theirs.Token, mine.Token)
	assert.NotEqual(t, theirs.After(b), mine.After(b), "the same record after another past")

	next := mine.After(b)
	mine.Set(next, b)
	var loaded HeadToken
	loaded.Set(next, b)
	assert.Equal(t, mine.After(c), loaded.After(c), "a process that loads the machine continues its tokens")
}

func TestHeadToken_Rewrites(t *testing.T) {
	a, b := Digest{1, 15: 9}, Digest{2, 15: 8}
	var token HeadToken
	token.Set(a, a)
	token.Set(token.InPlace(a), a)
	token.Set(token.After(b), b)
	assert.Zero(t, token.Rewrites(), "snapshots and appends rewrite nothing")

	token.Set(token.Rewritten(a), a)
	token.Set(token.InPlace(a), a)
	token.Set(token.After(b), b)
	assert.EqualValues(t, 1, token.Rewrites(), "later writes preserve the count")
}

// Field 11 caches what another version has computed for the machine. A write must not copy it.
func TestHead_DropsField11(t *testing.T) {
	want := Head{Version: 1, Phase: "done"}
	plain := want.Append(nil, "key")
	body, err := unseal(plain, "key")
	require.NoError(t, err)
	fixed := slices.Clone(body[:len(body)-1]) // without the number of fields
	stored := seal(beginFields(fixed).add(11, appendString([]byte{2}, "over")).b, 0, "key")

	var got Head
	require.NoError(t, got.Parse(stored, "key"))
	assert.Equal(t, want, got)
	assert.Equal(t, plain, got.Append(nil, "key"))
}
