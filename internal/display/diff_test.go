package display

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint/internal/codec"
)

func TestDiff_FullPaths(t *testing.T) {
	type state struct {
		Flat  [361]byte
		Hash  [4]byte
		Rows  [19][19]uint8
		Score [2]int
	}
	document := func(s state) Document {
		doc, err := codec.Normalize(s)
		require.NoError(t, err)
		return Document{doc, ofType(s, doc)}
	}
	after := state{Hash: [4]byte{1, 2, 3, 0}, Score: [2]int{0, 1}}
	after.Flat[300], after.Rows[3][14] = 1, 2
	assert.Equal(t, []string{"Flat[300]: 0 != 1", "Hash: 0x00000000 != 0x01020300", "Rows[3][14]: 0 != 2", "Score[1]: 0 != 1"},
		Diff(document(state{}), document(after), 10))
}
