package codec_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/codec"
)

// TestSameContent_RunsOfNils compares lists that differ only in their number of leading nils, or in
// the value after those.
func TestSameContent_RunsOfNils(t *testing.T) {
	var lists [][]byte
	for nils := range 130 {
		for _, rest := range [][]any{nil, {1}, {2}} {
			b, err := codec.Marshal(append(make([]any, nils), rest...))
			require.NoError(t, err)
			lists = append(lists, b)
		}
	}
	wrong := 0
	for i, a := range lists {
		for j, b := range lists {
			if same, err := codec.SameContent(a, b); err != nil || same != (i == j) {
				wrong++
			}
		}
	}
	assert.Zero(t, wrong)
}
