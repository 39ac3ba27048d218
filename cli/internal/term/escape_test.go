package term

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestEscaper_SplitCharacters(t *testing.T) {
	const text = "a\u009b\u202e é将🂡\xff\xe2 \u2066\u061c\x1b[0m\n"
	for size := 1; size <= len(text); size++ {
		var out strings.Builder
		e := escaper{w: &out}
		for part := range slices.Chunk([]byte(text), size) {
			n, err := e.Write(part)
			require.NoError(t, err)
			require.Equal(t, len(part), n)
		}
		assert.Equal(t, "a\\u009b\\u202e é将🂡\xff\xe2 \\u2066\\u061c\x1b[0m\n", out.String(), "writes of %d bytes", size)
	}
}
