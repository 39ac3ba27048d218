package codec_test

import (
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/liap-tui/savepoint/internal/codec"
)

type chain struct {
	Next *chain
	All  []chain
	Any  any
	Big  *big.Int
	At   time.Time
	own  map[string]*chain
}

// TestMemoryOf_HasAnEnd measures values of a recursive type with unexported fields.
func TestMemoryOf_HasAnEnd(t *testing.T) {
	one := codec.MemoryOf(&chain{})
	c := &chain{Big: big.NewInt(7), At: time.Now(), own: map[string]*chain{"x": nil}}
	for range 9 {
		c = &chain{Next: c}
	}
	assert.InDelta(t, 10*one, codec.MemoryOf(c), float64(one))
	assert.Greater(t, codec.MemoryOf(&chain{Any: map[string]any{"list": []any{strings.Repeat("x", 1000), nil, 1.5, []byte("b")}}}), one+1000)
}
