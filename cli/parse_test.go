package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/liap-tui/savepoint"
	"github.com/liap-tui/savepoint/internal/codec"
	"github.com/liap-tui/savepoint/internal/test/long"
)

// TestJSONReader_CountsLikeTheCodec checks that marks do not count against the limit, so that every
// state that can be stored can be imported, and that nothing else escapes it.
func TestJSONReader_CountsLikeTheCodec(t *testing.T) {
	for text, values := range map[string]int{
		`[{},{"a":1}]`: 5,
		`[{"$time":"2025-07-22T00:00:00Z"},{"$bytes":""}]`: 3,
		`[{"$numbered":{"1":{"$float":"NaN"}}}]`:           4,
		`[{"$map":{"$map":{"$map":{"$time":1}}}}]`:         6,
		`[{"$a":{"$bytes":""},"b":1}]`:                     6,
	} {
		r := jsonReader{dialect: exportJSON, left: 100, perField: 100}
		_, err := r.parse([]byte(text))
		require.NoError(t, err, text)
		assert.Equal(t, values, 100-r.left, text)
	}
}

func TestJSONReader_LimitPerField(t *testing.T) {
	list := func(n int) string { return "[" + strings.Repeat("{},", n-1) + "{}]" }
	for text, fits := range map[string]bool{
		`{"data":` + list(9) + `,"initial":` + list(9) + `}`:            true,
		`{"data":` + list(10) + `}`:                                     false,
		`{"data":{"_tail":` + list(20) + `}}`:                           true,
		`{"data":{"_tail":` + list(30) + `}}`:                           false,
		`{"a":` + list(9) + `,"b":` + list(9) + `,"c":` + list(9) + `}`: false,
	} {
		r := jsonReader{dialect: exportJSON, left: 25, perField: 10}
		_, err := r.parse([]byte(text))
		assert.Equal(t, fits, err == nil, "%s: %v", text, err)
	}
}

func TestLineLimits_StateWithTooManyValues(t *testing.T) {
	long.Sweep(t)
	line := `{"event":"_replaced","data":[` + strings.Repeat("[],", codec.MaxElements+1000) + `[]]}`
	_, err := limitsOf(&savepoint.Options{}).object([]byte(line), exportJSON)
	assert.ErrorIs(t, err, savepoint.ErrTooLarge)
}
