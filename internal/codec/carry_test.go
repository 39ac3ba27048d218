//go:build slow

package codec_test

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestDocument_CarriesWhatIsAccepted generates random types without Problems, and values of those
// types. Each value must convert to a document, and the encoded document must decode to the same
// value, so that a migration that changes nothing loses nothing.
func TestDocument_CarriesWhatIsAccepted(t *testing.T) {
	codec.UseTypes(t, effects)
	for seed := range uint64(long.N(t, 500, 50_000)) {
		r := newRandom(seed)
		typ := r.accepted(4)
		v := r.value(typ)
		if s := codec.SettlerOf(typ); s != nil {
			require.NoError(t, s.Settle(v.Interface()), "seed %d: %v", seed, typ)
		}
		b, err := codec.Marshal(v.Interface())
		require.NoError(t, err)
		doc, err := codec.Document(b)
		require.NoError(t, err, "seed %d: %v", seed, typ)
		again, err := codec.Marshal(doc)
		require.NoError(t, err, "seed %d: %v", seed, typ)
		back := reflect.New(typ)
		require.NoError(t, codec.Unmarshal(again, back.Interface()), "seed %d: %v\n%v", seed, typ, doc)
		require.Empty(t, unequal(v.Elem(), back.Elem(), ""), "seed %d: %v", seed, typ)

		normal, err := codec.Normalize(v.Interface())
		require.NoError(t, err, "seed %d: %v", seed, typ)
		require.Empty(t, codec.Diff(doc, normal, 3), "seed %d: %v", seed, typ)
	}
}
